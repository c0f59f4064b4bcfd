import FHIRDatabase
import FHIRServer
import JSON
import Synchronization
import Testing

/// Compares every route with the model in `Population`.
@Suite struct PatientRecordPropertyTests {
    private static func types(in population: Population) -> [String] {
        Set(population.keys.map { String($0.prefix { $0 != "/" }) }).sorted()
    }

    private static func bundle(_ type: String, _ keys: [String]) -> String {
        let entries = keys.map { "{'request':{'method':'GET','url':'\($0)'}}" }
        return
            "POST / {'resourceType':'Bundle','type':'\(type)','entry':[\(entries.joined(separator: ","))]}"
    }

    /// Each list of requests returns the whole record between them.
    private static func wholeRoutes(_ population: Population, of patient: String) -> [[String]] {
        let (keys, types) = (population.keys, types(in: population))
        return [
            keys.map { "GET \($0)" }, types.map { "GET \($0)?_count=3" },
            types.map { "POST \($0)/_search?_sort=-_id" }, ["GET ?_count=7"],
            [bundle("batch", keys)], [bundle("transaction", keys)],
            ["GET Patient/\(patient)/$everything?_count=5"], ["GET Patient/$everything"],
            ["GET $export"], ["GET Patient/$export"],
            ["GET Patient/$export?patient=Patient/\(patient)"],
            ["GET $export?_since=2000"],
        ]
    }

    /// These return some of it.
    private static func partialRoutes(_ population: Population) -> [String] {
        types(in: population).map { "GET \($0)?_include:iterate=*&_revinclude=*" }
            + Population.patients.flatMap { id in
                [
                    "GET Patient/\(id)/*", "GET Patient/\(id)/$everything",
                    "GET Task?patient=\(id)&_include=*", "GET Observation?performer=Patient/\(id)",
                ]
            }
    }

    private func withPopulation(
        seed: UInt64,
        _ test: @Sendable (Population, FHIRClient, TestGatekeeper) async throws -> Void
    ) async throws {
        let population = Population(seed: seed)
        try await withAccess(isIndexed: seed % 4 != 0, storing: []) {
            $0.baseURL = Population.base
            // Exports then take many chunks.
            if seed % 2 == 1 { $0.limits.exportChunkWorkMax = 300 }
        } _: { admin, gatekeeper in
            try await population.store(in: admin)
            try await test(population, admin, gatekeeper)
        }
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func aTokenGetsItsWholeRecordAndNobodyElses(seed: UInt64) async throws {
        try await withPopulation(seed: seed) { population, admin, _ in
            for patient in Population.patients {
                let token = admin.with("patient/*.read", patient: patient)
                let record = population.record(of: patient)
                for requests in Self.wholeRoutes(population, of: patient) {
                    var found: Set<String> = []
                    for request in requests {
                        found.formUnion(try await token.disclosed(by: request))
                    }
                    #expect(
                        found.symmetricDifference(record) == [],
                        "\(patient): \(requests[0].prefix(60))")
                }
                for request in Self.partialRoutes(population) {
                    let found = try await token.disclosed(by: request)
                    #expect(found.subtracting(record) == [], "\(patient): \(request)")
                }
                // The history also has the versions of deleted resources.
                let versions = try await token.disclosed(by: "GET _history?_count=9")
                let live = versions.filter { population.entries[$0] != nil }
                #expect(live.symmetricDifference(record) == [], "\(patient): history")
            }
        }
    }

    @Test(arguments: 5...8 as ClosedRange<UInt64>)
    func everythingAndExportSelectTheSameRecord(seed: UInt64) async throws {
        try await withPopulation(seed: seed) { population, admin, _ in
            for patient in Population.patients {
                for request in [
                    "GET Patient/\(patient)/$everything?_count=4",
                    "GET Patient/$export?patient=Patient/\(patient)",
                    "GET Patient/$export?patient=Patient/\(patient)&_since=2000",
                ] {
                    let found = try await admin.disclosed(by: request)
                    #expect(
                        found.symmetricDifference(population.record(of: patient)) == [],
                        "\(request)")
                }
            }
            try await admin.store(
                "Group/g 'member':[{'entity':{'reference':'Patient/ada'}},{'entity':{'reference':'Patient/cy'}}]"
            )
            let both = population.record(of: "ada").union(population.record(of: "cy")).union([
                "Group/g"
            ])
            for request in ["GET Group/g/$everything", "GET Group/g/$export"] {
                let found = try await admin.disclosed(by: request)
                #expect(found.symmetricDifference(both) == [], "\(request)")
            }
        }
    }

    @Test(arguments: 9...12 as ClosedRange<UInt64>)
    func everyPatientInAResponseIsAudited(seed: UInt64) async throws {
        try await withPopulation(seed: seed) { population, admin, gatekeeper in
            gatekeeper.state.withLock { $0.audits = true }
            func audited() -> Set<String> {
                gatekeeper.state.withLock { state in
                    defer { state.events = [] }
                    return Set(state.events.flatMap(\.patients))
                }
            }
            let live = population.keys.filter { population.entries[$0] != nil }
            let requests =
                Self.wholeRoutes(population, of: "ada").joined() + Self.partialRoutes(population)
                + live.flatMap { ["GET \($0)/_history", "GET \($0)?_summary=true"] }
            for client in [admin, admin.with("patient/*.read", patient: "ada")] {
                for request in requests {
                    let found = try await client.disclosed(by: request)
                    let missing = Set(found.flatMap(population.concerned)).subtracting(audited())
                    #expect(missing == [], "\(request.prefix(80))")
                }
                // These disclose no resource.
                for key in live {
                    let parts = key.split(separator: "/")
                    for request in [
                        "GET \(parts[0])?_id=\(parts[1])&_summary=count", "GET \(key)/_history/1",
                        "DELETE \(key) If-Match:W/\"1\"",
                    ] {
                        _ = try await client.run(request)
                        #expect(
                            population.concerned(key).subtracting(audited()) == [], "\(request)")
                    }
                }
            }
        }
    }
}
