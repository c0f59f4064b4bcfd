import Foundation
import SpineFHIR
import SpineSigning

/// The FHIR code of the client's guides, as it stands there, with what must come of it. `client_test.py` compares the two,
/// and `fhir_client_test.py` runs it on a secured cluster that has the patient 9990000026.
struct FHIRGuide {
    struct Surprise: Error { var found: String }

    /// The arguments are the FHIR URLs, the client ports, the CA file, the credentials file, and the prescriber's key and certificate.
    static func main() async {
        let words = CommandLine.arguments.dropFirst().map {
            $0.split(separator: ",").map(String.init)
        }
        do {
            let fhir = try connect(words[0], words[1], words[2][0], words[3][0])
            try await resources(fhir)
            try await demographics(fhir)
            try await prescriptions(fhir, words[4][0], words[5][0])
            try await exceptions(fhir)
            try await batches(fhir)
            try await documents(fhir)
            await fhir.close()
            print("ok")
        } catch {
            print(error)
            exit(1)
        }
    }

    private static func connect(
        _ urls: [String], _ endpoints: [String], _ caFile: String, _ credentialsFile: String
    ) throws -> FHIRClient {
        var settings = FHIRClient.Settings()
        settings.security = .init(authorities: caFile)
        settings.authentication = .login(try .init(file: credentialsFile), at: endpoints)
        let fhir = try FHIRClient(endpoints: urls, settings: settings)  // https://HOST:8080/fhir
        return fhir
    }

    private static func resources(_ fhir: FHIRClient) async throws {
        struct Observation: Codable {
            struct Quantity: Codable { var value: FHIRDecimal }
            var resourceType = "Observation"
            var id: String?
            var status = "preliminary"
            var code = ["text": "Potassium"]
            var valueQuantity: Quantity
        }
        let created = try await fhir.create(Observation(valueQuantity: .init(value: "4.50")))

        var current = try await fhir.read("Observation", id: created.id)  // a FHIRJSON
        current.resource["status"] = "final"
        try await fhir.update(current.resource, ifVersion: current.version)

        var values: [String] = []
        for try await page in fhir.search("Observation", ["status": "final"], as: Observation.self)
        {
            values += page.matches.map(\.valueQuantity.value.description)  // "4.50"
        }
        try expect(values == ["4.50"], values)

        var transaction = FHIRTransaction()
        let ward = try transaction.create(
            ["resourceType": "Location", "name": "Ward 7"], ifNoneExist: ["name:exact": "Ward 7"])
        let bed: FHIRJSON = ["resourceType": "Location", "partOf": ["reference": FHIRJSON(ward)]]
        try transaction.create(bed)
        let stored = try await fhir.commit(transaction).resources
        try expect(
            stored[1]["partOf"]["reference"].string == "Location/\(stored[0]["id"].string ?? "")",
            stored)
    }

    private static func demographics(_ fhir: FHIRClient) async throws {
        let query = PDSQuery(
            family: "Smythe", given: ["Ada"], birthDate: "1984-01-31", isFuzzy: true)
        for match in try await fhir.pds.search(query) {
            let patient = try await fhir.pds.read(nhsNumber: match.nhsNumber)
            let email: FHIRJSON = ["system": "email", "value": "ada@example.org"]
            try await fhir.pds.update(
                nhsNumber: match.nhsNumber, [.add("/telecom/-", email)], ifVersion: patient.version)
        }
        let updated = try await fhir.pds.read(nhsNumber: "9990000026").resource
        try expect(updated["telecom"][0]["value"] == "ada@example.org", updated)
    }

    private static func prescriptions(
        _ fhir: FHIRClient, _ keyFile: String, _ certificateFile: String
    ) async throws {
        func show(_ warnings: [String]) { for text in warnings { print(text) } }
        let (user, role) = ("555000000002", "555000000001")
        let doctor = EPSAgent(odsCode: "Y99999", name: "Surgery", userID: user, roleProfileID: role)
        let pharmacy = EPSAgent(
            odsCode: "FA001", name: "Chemist", userID: user, roleProfileID: role)
        let item = Prescription.Item(
            medicine: .init("39732311000001104", "Amoxicillin 250mg capsules"), quantity: 21,
            unit: .init("428641000", "capsule"), dosage: "One capsule three times a day")
        let prescription = Prescription(
            id: try Prescription.newID(prescriber: doctor.odsCode),
            patient: .init(
                nhsNumber: "9990000026", family: "Smith", given: ["Ada"], birthDate: "1984-01-31"),
            items: [item])
        let signer = try PEMSigner(keyFile: keyFile, certificateFile: certificateFile)
        let order = try await fhir.eps.sign(.order(prescription, by: doctor), with: signer)
        show(try await fhir.eps.send(order).warnings)

        let release = try await fhir.eps.send(.release(prescription.id, by: pharmacy))
        for failed in release.failed { show(failed.issues.map(\.description)) }
        for held in release.prescriptions {
            show(held.warnings)
            show(try await fhir.eps.send(.dispense(held, by: pharmacy)).warnings)
            show(try await fhir.eps.send(.claim(held, by: pharmacy)).warnings)
        }
        let status = try await fhir.eps.track(prescription.id).status  // .claimed
        try expect(status == .claimed, status)
    }

    private static func exceptions(_ fhir: FHIRClient) async throws {
        func show(_: [String]) {}
        func confirm(_ found: PrescriptionException) -> Bool { found.kind != .notNominated }
        let list = try await fhir.eps.exceptions(ExceptionQuery(organisation: "Y99999"))
        if !list.isComplete { show(list.warnings) }
        for each in list.exceptions {
            show([each.message ?? each.kind.rawValue])
            guard confirm(each) else { continue }  // The user has checked with the patient.
            if each.kind == .heldByClosedPharmacy, let holder = each.pharmacy {
                let freed = try await fhir.eps.send(
                    .free(each.prescriptionID, from: holder, reason: "Closed", issue: each.issue))
                show(freed.warnings)
            } else {
                try await fhir.eps.acknowledge(each.kind, of: each.prescriptionID, by: "Y99999")
            }
        }
        try expect(list.exceptions.allSatisfy { $0.kind == .notNominated }, list)
    }

    private static func batches(_ fhir: FHIRClient) async throws {
        var batch = FHIRBatch()
        try batch.put(["resourceType": "Location", "id": "theatre", "name": "Theatre 1"])
        try batch.read("Location", id: "absent")
        var failures: [FHIRError.Code] = []
        for case .failure(let error) in try await fhir.run(batch) {
            failures.append(error.code)  // .notFound
        }

        try await fhir.delete("Location", id: "theatre")
        var methods: [String] = []
        for try await page in fhir.history("Location", id: "theatre") {
            methods += page.versions.map(\.method)  // "DELETE", "PUT"
        }
        try expect(failures == [.notFound], failures)
        try expect(methods == ["DELETE", "PUT"], methods)
    }

    private static func documents(_ fhir: FHIRClient) async throws {
        let latest = try await fhir.scr.status(nhsNumber: "9990000026")
        let upload = SCRUpload(
            nhsNumber: "9990000026", practice: "Y99999",
            sections: [.init(title: "Allergies", text: "Latex")], replacing: latest?.id)
        try await fhir.scr.upload(upload)
        let summary = try await fhir.scr.read(nhsNumber: "9990000026")
        try expect(summary?.id == upload.id, summary as Any)

        let nrl = fhir.nrl(organisation: "Y99999")
        let plan = NRLPointer(
            nhsNumber: "9990000026", custodian: "Y99999",
            type: .init("736253002", "Mental health crisis plan"),
            category: .init("734163000", "Care plan"),
            setting: .init("788002001", "Adult mental health service"),
            url: "https://example.org/plans/1", contentType: "application/pdf")
        let first = try await nrl.create(plan)
        let second = try await nrl.create(plan, superseding: [first.id])
        let found = try await nrl.search(nhsNumber: "9990000026").pointers  // only the second
        try expect(found.map { $0["id"].string } == [second.id], found)
    }

    private static func expect(_ isSo: Bool, _ found: Any) throws {
        if !isSo { throw Surprise(found: "\(found)") }
    }
}
