import FHIRCore
import JSON
import RecordModel
import Testing

/// Conditional interactions against another client that writes between their search and their write.
@Suite struct ConditionalRaceTests {
    private static let identifier = ("urn:s", "1")
    private static let criteria = "identifier=urn:s%7C1"

    /// The write that put `Patient/id` with the identifier; it is gone again.
    private func rival(_ fhir: FHIRClient, _ id: String) async throws -> TxnRequest {
        _ = try await fhir.put("Patient/\(id)", patient(id, identifier: Self.identifier))
        let txn = try #require(fhir.service.lastTxn)
        _ = try await fhir.delete("Patient/\(id)")
        return txn
    }

    @Test func aConditionalCreateFindsWhatAnotherMadeMeanwhile() async throws {
        try await withFHIR { fhir in
            let rival = try await rival(fhir, "p")
            fhir.service.interfere { _ = try? $0.apply(rival) }
            let reply = try await fhir.post(
                "Patient", patient(identifier: Self.identifier),
                ["If-None-Exist": Self.criteria])
            #expect(reply.status == 200)
            #expect(reply.location?.contains("Patient/p/") == true)
            #expect(try await fhir.get("Patient").found == ["Patient/p"])
        }
    }

    @Test func aConditionalCreateIsNotDisturbedByOtherWrites() async throws {
        try await withFHIR { fhir in
            _ = try await fhir.put("Patient/q", patient("q", identifier: ("urn:s", "2")))
            let other = try #require(fhir.service.lastTxn)
            let before = fhir.service.executed
            fhir.service.interfere { _ = try? $0.apply(other) }
            let reply = try await fhir.post(
                "Patient", patient(identifier: Self.identifier),
                ["If-None-Exist": Self.criteria])
            #expect(reply.status == 201)
            #expect(fhir.service.executed == before + 2)
        }
    }

    @Test func aConditionalUpdateUpdatesWhatAnotherMadeMeanwhile() async throws {
        try await withFHIR { fhir in
            let rival = try await rival(fhir, "p")
            fhir.service.interfere { _ = try? $0.apply(rival) }
            let reply = try await fhir.put(
                "Patient?\(Self.criteria)", patient(family: "New", identifier: Self.identifier))
            #expect(reply.status == 200)
            #expect(try await fhir.get("Patient?family=new").found == ["Patient/p"])
            #expect(try await fhir.get("Patient").found == ["Patient/p"])
        }
    }

    @Test func aSecondMatchThatAppearsIsNoticed() async throws {
        try await withFHIR { fhir in
            let rival = try await rival(fhir, "p")
            _ = try await fhir.put("Patient/q", patient("q", identifier: Self.identifier))
            fhir.service.interfere { _ = try? $0.apply(rival) }
            let reply = try await fhir.put(
                "Patient?\(Self.criteria)", patient(family: "New", identifier: Self.identifier))
            #expect(reply.status == 412)
            #expect(try await fhir.get("Patient?family=new").found.isEmpty)
            _ = try await fhir.delete("Patient/p")
            fhir.service.interfere { _ = try? $0.apply(rival) }
            #expect(try await fhir.delete("Patient?\(Self.criteria)").status == 412)
            #expect(try await fhir.get("Patient").found == ["Patient/q", "Patient/p"])
        }
    }

    @Test func aTransactionStartsOver() async throws {
        try await withFHIR { fhir in
            let rival = try await rival(fhir, "p")
            fhir.service.interfere { _ = try? $0.apply(rival) }
            let request: JSONValue = [
                "method": "POST", "url": "Patient", "ifNoneExist": "identifier=urn:s|1",
            ]
            let reply = try await fhir.post(
                "",
                [
                    "resourceType": "Bundle", "type": "transaction",
                    "entry": [
                        ["resource": patient(identifier: Self.identifier), "request": request],
                        [
                            "resource": patient(family: "Other"),
                            "request": ["method": "POST", "url": "Patient"],
                        ],
                    ],
                ])
            #expect(reply.status == 200)
            #expect(try await fhir.get("Patient").found == ["Patient/p", "Patient/new-2"])
        }
    }
}
