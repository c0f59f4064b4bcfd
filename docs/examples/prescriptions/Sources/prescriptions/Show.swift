import ArgumentParser
import PrescriptionKit

struct Show: AsyncParsableCommand {
    static let configuration = CommandConfiguration(abstract: "Print a prescription and its items.")

    @OptionGroup var connection: Connection
    @Argument(help: "The prescription's short-form ID.")
    var id: String

    func run() async throws {
        try await connection.withService { service in
            guard let found = try await service.prescription(id) else {
                report("\(id): \(Refusal.unknownPrescription)")
                throw ExitCode.refused
            }
            try output("\(found.id) \(found.summary)")
            try output(
                "patient \(found.patient), prescriber \(found.prescriber), "
                    + "nominated \(found.nominated ?? "none")")
            for item in found.items {
                let state = item.isCancelled ? "cancelled" : found.supply(of: item)?.rawValue
                try output("\(item.id) \(state ?? "open"): \(item.medication)")
            }
        }
    }
}
