import FHIRDatabase
import FHIRServer
import JSON
import Synchronization
import Testing

/// `Tests/Process/FHIR/operations_test.py` has the other rules of `X-Provenance`.
@Suite struct ProvenanceTests {
    private static let header = [
        "X-Provenance": #"{"resourceType":"Provenance"}"#, "Prefer": "handling=strict",
    ]

    @Test(arguments: [nil, 4]) func itIsAuditedAndPreventsNoDeletion(partitions: Int?) async throws
    {
        try await TestPartitions.$count.withValue(partitions) {
            try await withAccess(storing: [], { $0.checksReferences = true }) { fhir, gatekeeper in
                gatekeeper.state.withLock { $0.audits = true }
                for _ in 0..<5 { _ = try await fhir.put("Patient/p", patient("p"), Self.header) }
                let events = gatekeeper.takeEvents().filter {
                    $0.contains("Provenance/") && $0.hasSuffix("@p")
                }
                #expect(events.count == 5)
                try await fhir.store("Provenance/live 'target':[{'reference':'Patient/p'}]")
                try await fhir.expect("409 DELETE Patient/p\n204 DELETE Provenance/live")
                #expect(try await fhir.delete("Patient/p", Self.header).status == 204)
            }
        }
    }

    @Test func aDeletionNamesTheVersionOfAConcurrentUpdate() async throws {
        try await TestPartitions.$count.withValue(4) {
            try await withAccess(storing: ["Patient/p"]) { fhir, _ in
                fhir.partitions?.interfere { try? await fhir.store("Patient/p 'active':true") }
                _ = try await fhir.with("system/*.cruds", actor: "slow").delete(
                    "Patient/p", Self.header)
                let found: [JSONValue] = try await fhir.get("Provenance").entries.flatMap {
                    $0["resource"]?["target"]?.array ?? []
                }
                try #require(found.count == 1)
                let named = try await fhir.get(found[0]["reference"]?.string ?? "").body
                #expect(named["active"] == true)
            }
        }
    }
}
