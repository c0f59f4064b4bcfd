import Foundation
import SpineFHIR
import SpineSigning

/// A prescriber and a pharmacy in one program. The server owns the life cycle, so this only sends messages.
struct Prescriptions {
    static let usage = """
        usage: prescriptions URL[,URL…] order PRESCRIBER NHS-NUMBER [NOMINATED-PHARMACY]
               prescriptions URL[,URL…] dispense PHARMACY [ID…]
               prescriptions URL[,URL…] track ID
               prescriptions URL[,URL…] send FILE
        """

    static let environment = ProcessInfo.processInfo.environment

    let eps: EPSClient

    static func main() async {
        let words = Array(CommandLine.arguments.dropFirst())
        guard words.count >= 3 else { fail(usage) }
        do {
            var settings = FHIRClient.Settings()
            settings.security = environment["SPINE_CA_FILE"].map { .init(authorities: $0) }
            settings.authentication = environment["SPINE_FHIR_TOKEN"].map { .token($0) }
            let client = try FHIRClient(
                endpoints: words[0].split(separator: ",").map(String.init), settings: settings)

            let program = Prescriptions(eps: client.eps)
            let (first, rest) = (words[2], Array(words.dropFirst(3)))
            switch (words[1], rest.count) {
            case ("order", 1...2):
                try await program.order(by: agent(first), for: rest[0], at: rest.dropFirst().first)
            case ("dispense", 0): try await program.dispenseNominated(at: agent(first))
            case ("dispense", _): try await program.dispense(rest, at: agent(first))
            case ("track", 0): try await program.track(first)
            case ("send", 0): try await program.send(file: first)
            default: fail(usage)
            }
            await client.close()
        } catch {
            fail("prescriptions: \(error)")
        }
    }

    /// Prescribes a course of amoxicillin to an invented person. Without a key, the signature is invented too.
    func order(by prescriber: EPSAgent, for nhsNumber: String, at pharmacy: String?) async throws {
        let patient = Prescription.Patient(
            nhsNumber: nhsNumber, family: "Testpatient", given: ["Sample"], birthDate: "1970-01-01")
        let item = Prescription.Item(
            medicine: .init("39732311000001104", "Amoxicillin 250mg capsules"), quantity: 21,
            unit: .init("428641000", "capsule"), dosage: "One capsule three times a day")
        let prescription = Prescription(
            id: try Prescription.newID(prescriber: prescriber.odsCode), patient: patient,
            items: [item], nominatedPharmacy: pharmacy, supplyDays: 7)
        let order: EPSMessage<EPSReceipt>
        if let key = Self.environment["SPINE_SIGNING_KEY"] {
            let signer = try PEMSigner(
                keyFile: key, certificateFile: Self.environment["SPINE_SIGNING_CERTIFICATE"] ?? key)
            order = try await eps.sign(.order(prescription, by: prescriber), with: signer)
        } else {
            order = .order(prescription, by: prescriber, signature: Data("test".utf8))
        }
        warn(prescription.id, try await eps.send(order).warnings)
        say(prescription.id)
    }

    /// Another pharmacy may be asking for the same prescriptions. Each goes to exactly one.
    func dispense(_ ids: [String], at pharmacy: EPSAgent) async throws {
        for id in ids {
            let release: EPSRelease
            do {
                release = try await eps.send(.release(id, by: pharmacy))
            } catch {
                guard error.code == .refused else { throw error }
                say("\(id) refused: \(error.serviceCode ?? error.message)")
                continue
            }
            try await supply(release, at: pharmacy)
        }
    }

    func dispenseNominated(at pharmacy: EPSAgent) async throws {
        var reported: Set<String> = []
        while true {
            let release = try await eps.send(.releaseNominated(to: pharmacy))
            let failures = release.failed.map(describe)
            if release.prescriptions.isEmpty, reported.isSuperset(of: failures) { return }
            reported.formUnion(failures)
            try await supply(release, at: pharmacy)
        }
    }

    private func supply(_ release: EPSRelease, at pharmacy: EPSAgent) async throws {
        for failure in release.failed { say(describe(failure)) }
        for prescription in release.prescriptions {
            // A pharmacist would read these, and decide whether to go on.
            warn(prescription.id, prescription.warnings)
            warn(
                prescription.id, try await eps.send(.dispense(prescription, by: pharmacy)).warnings)
            warn(prescription.id, try await eps.send(.claim(prescription, by: pharmacy)).warnings)
            let medicines = prescription.items.filter(\.isToBeSupplied).compactMap(\.medicine)
            say("\(prescription.id) dispensed: \(medicines.joined(separator: ", "))")
        }
    }

    func track(_ id: String) async throws {
        for event in try await eps.track(id).history {
            say("\(event.organisation ?? "-") \(event.status?.description ?? "-")")
        }
    }

    /// Sends a ready-made message, such as one of the NHS's published examples, and prints the response.
    func send(file: String) async throws {
        let message = try FHIRJSON(parsing: Data(contentsOf: URL(filePath: file)))
        say(try await eps.send(EPSMessage(message)).description)
    }

    private static func agent(_ odsCode: String) -> EPSAgent {
        EPSAgent(
            odsCode: odsCode, name: "Test organisation \(odsCode)",
            userID: environment["SPINE_SDS_USER"] ?? "555000000002",
            roleProfileID: "555000000001")
    }

    private func describe(_ failure: FailedPrescription) -> String {
        let parts = [failure.id].compactMap(\.self) + failure.issues.map(\.description)
        return "not released: " + parts.joined(separator: ": ")
    }

    private func warn(_ id: String, _ warnings: [String]) {
        for text in warnings {
            FileHandle.standardError.write(Data("\(id) warning: \(text)\n".utf8))
        }
    }

    /// Unlike `print`, this does not hold a line back when the output is a file.
    private func say(_ line: String) { FileHandle.standardOutput.write(Data("\(line)\n".utf8)) }

    private static func fail(_ message: String) -> Never {
        FileHandle.standardError.write(Data("\(message)\n".utf8))
        exit(1)
    }
}
