import ArgumentParser
import PrescriptionKit

struct List: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        abstract: "Print the prescriptions that match all given filters.")

    @OptionGroup var connection: Connection
    @Option(help: "The patient's NHS number.", transform: nhsNumber)
    var patient: String?
    @Option(help: "The ODS code of the pharmacy that released the prescription.")
    var holder: String?
    @Option(help: "The ODS code of the nominated pharmacy.")
    var nominated: String?
    @Option(help: "One of \(statusNames).", transform: knownStatus)
    var status: Prescription.Status?

    func run() async throws {
        try await connection.withService { service in
            let matches = try await service.find(
                patient: patient, holder: holder, nominated: nominated, status: status)
            for found in matches { try output("\(found.id) \(found.summary)") }
        }
    }
}

private let statusNames = Prescription.Status.allCases.map(\.rawValue).joined(separator: ", ")

private func knownStatus(_ text: String) throws -> Prescription.Status {
    guard let status = Prescription.Status(rawValue: text) else {
        throw ValidationError("use one of \(statusNames)")
    }
    return status
}

private func nhsNumber(_ text: String) throws -> String {
    guard let number = NHSNumber.normalized(text) else {
        throw ValidationError("not a valid NHS number")
    }
    return number
}
