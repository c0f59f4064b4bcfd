import FHIRDatabase
import FHIRServer
import JSON
import Testing

/// The limit on the work of a whole request. Each search here is far below the limit of one search.
@Suite struct RequestWorkTests {
    /// It reads all the Observations.
    private static let search = "Observation?status=final&_count=200"

    private static func with(
        partitions: Int?, workMax: Int, _ test: @Sendable (FHIRClient) async throws -> Void
    ) async throws {
        try await TestPartitions.$count.withValue(partitions) {
            try await withIndexedFHIR({ $0.limits.requestWorkMax = workMax }) { fhir in
                for number in 0..<200 {
                    try await fhir.store(
                        "Observation/o\(number) 'status':'final','code':{'text':'x'},'subject':{'reference':'Patient/p\(number)'}"
                    )
                }
                try await test(fhir)
            }
        }
    }

    @Test(arguments: [nil, 4])
    func theEntriesOfABatchShareTheLimit(partitions: Int?) async throws {
        try await Self.with(partitions: partitions, workMax: 100_000) { fhir in
            let entry: JSONValue = ["request": ["method": "GET", "url": .string(Self.search)]]
            let batch: JSONValue = [
                "resourceType": "Bundle", "type": "batch",
                "entry": .array(Array(repeating: entry, count: 60)),
            ]
            let responses = try await fhir.post("", batch).entries.compactMap { $0["response"] }
            #expect(responses.count == 60)
            #expect(responses.first?["status"]?.string == "200 OK")
            let issue: JSONValue? = responses.last?["outcome"]?["issue"]?.array?.first
            #expect(issue?["code"]?.string == "too-costly")
            #expect(issue?["diagnostics"]?.string?.contains("limit of 100000 units") == true)
            let next = try await fhir.get(Self.search)
            #expect(next.found.count == 200)
        }
    }

    /// Each partition has about 1,100 units, and two of the four are on another member.
    @Test func theWorkOfAllPartitionsCounts() async throws {
        try await Self.with(partitions: 4, workMax: 3_500) { fhir in
            let entry: JSONValue = ["request": ["method": "GET", "url": .string(Self.search)]]
            let transaction: JSONValue = [
                "resourceType": "Bundle", "type": "transaction", "entry": [entry, entry],
            ]
            let reply = try await fhir.post("", transaction)
            #expect(String(decoding: reply.text, as: UTF8.self).contains("limit of 3500 units"))
        }
    }

    @Test func oneSearchStopsAtTheLimit() async throws {
        try await Self.with(partitions: nil, workMax: 2_000) { fhir in
            let (large, small) = try await (
                fhir.get(Self.search), fhir.get("Observation?patient=p1")
            )
            #expect(large.issue.code == "too-costly")
            #expect(small.found.count == 1)
        }
    }
}
