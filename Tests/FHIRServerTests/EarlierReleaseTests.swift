import FHIRDatabase
import FHIRSchema
import FHIRSearch
import FHIRServer
import JSON
import RecordModel
import Testing

/// Definitions and Groups that release 0.3.0 treats differently.
@Suite struct EarlierReleaseTests {
    private static func definition(_ expression: String, _ bases: [String]) -> JSONValue {
        [
            "resourceType": "SearchParameter", "id": "s", "url": "urn:s", "status": "active",
            "code": "own", "type": "token",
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

    /// Packages copy them under other codes.
    @Test func theExpressionsOfR4AreStillAccepted() {
        let refused: [String] = Schema.r4.searchParameters.compactMap { known in
            known.expression.flatMap {
                Parameter.problem(withDefinition: Self.definition($0, known.bases))
            }.map { "\(known.url): \($0)" }
        }
        #expect(refused == [])
    }

    @Test func belowLevelFourAPastMemberIsNotExported() async throws {
        try await withFHIR { fhir in
            fhir.service.setClusterLevel(.three)
            try await fhir.store(
                "Patient/a\nPatient/b\nGroup/g 'member':[{'entity':{'reference':'Patient/a'}},{'entity':{'reference':'Patient/b'},'period':{'end':'1960'}}]"
            )
            #expect(try await fhir.exported("Group/g/$export") == "a g")
            try await fhir.expect("400 GET Group/g/$export?patient=Patient/b\n204 DELETE Patient/a")
            #expect(try await fhir.exported("Group/g/$export") == "")
        }
    }
}
