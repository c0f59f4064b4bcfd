import FHIRDatabase
import FHIRSchema
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import RecordModel
import Testing

/// Definitions that earlier releases stored, and that a write would now refuse.
@Suite struct EarlierReleaseTests {
    private static func definition(_ expression: String, _ bases: [String], type: String = "token")
        -> JSONValue
    {
        [
            "resourceType": "SearchParameter", "id": "s", "url": "urn:s", "status": "active",
            "code": "own", "type": .string(type),
            "base": .array(bases.map { .string($0) }), "expression": .string(expression),
        ]
    }

    @Test func aStoredMisspeltPathIsReportedAndTheOthersWork() async throws {
        try await withFHIR { fhir in
            let stored = Self.definition("Location.status | Location.identifer", ["Location"])
            try fhir.service.apply(
                TxnRequest(success: [
                    .put(
                        PutRequest(key: Array("SearchParameter/s".utf8), value: stored.serialized())
                    )
                ]))
            try await fhir.store("Location/l 'status':'active'")
            try await fhir.index()
            #expect(try await fhir.ids("Location?own=active") == "l outcome")
            #expect(try await fhir.get("$reindex").text.contains(Array("identifer".utf8)))
            #expect(fhir.settings.database.metrics.faultyParameters.value == 1)
        }
    }

    @Test func aStoredTypeThatDoesNotFitIsReportedAndWritesGoOn() async throws {
        try await withFHIR { fhir in
            let stored = Self.definition("Patient.identifier", ["Patient"], type: "string").with(
                "extension",
                [
                    [
                        "url": "http://hapifhir.io/fhir/StructureDefinition/sp-unique",
                        "valueBoolean": true,
                    ]
                ])
            try fhir.service.apply(
                TxnRequest(success: [
                    .put(
                        PutRequest(key: Array("SearchParameter/s".utf8), value: stored.serialized())
                    )
                ]))
            try await fhir.store("Patient/p 'identifier':[{'value':'1'}]")
            try await fhir.index()
            #expect(try await fhir.ids("Patient?own=1") == "outcome")
            #expect(try await fhir.get("$reindex").says("Identifier has no value"))
            #expect(fhir.settings.database.metrics.faultyParameters.value == 1)
            try await fhir.expect("200 GET SearchParameter/s\n204 DELETE SearchParameter/s")
        }
    }

    /// Packages copy them under other codes.
    @Test func theExpressionsOfR4AreStillAccepted() {
        let refused: [String] = Schema.r4.searchParameters.compactMap { known in
            guard known.kind != .composite, known.kind != .special else { return nil }
            return known.expression.flatMap {
                Parameter.problem(
                    withDefinition: Self.definition($0, known.bases, type: known.kind.rawValue))
            }.map { "\(known.url): \($0)" }
        }
        #expect(refused == [])
    }
}
