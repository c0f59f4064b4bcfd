import Primitives
import RecordModel
import SpineClient
import Testing

@testable import NodeRuntime

@Suite(.serialized) struct RecordsServiceTests {
    private func key(_ text: String) -> [UInt8] { Array(text.utf8) }

    @Test func aRecordIsEtcdsKeyWithMoreToIt() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let client = try cluster.client()
            let session = try await client.openSession()
            let terms = [SpineTerm("nhs", "999")]
            let outcome = try await session.write([
                .put(key("a"), [1], contentType: "text/plain", terms: terms, if: [.absent]),
                .put(key("b"), [2]),
            ])
            guard case .written(let revision, let receipts) = outcome else {
                throw ConfigurationError("\(outcome)")
            }
            #expect(receipts.map(\.version) == [1, 1])
            let record = try #require(try await session.record(key("a")))
            #expect(record.terms == terms)
            #expect(record.contentType == "text/plain")
            let plain = try await client.get(.key("a"))
            #expect(plain.keyValues == [record.keyValue])
            #expect(plain.revision == revision)
            await #expect(throws: SpineError.self) { try await client.put(key("a"), [3]) }
            _ = try await session.write([.put(key("a"), [3]).removingTerms()])
            #expect(try await session.record(key("a"))?.terms == [])
            #expect(try await session.record(key("a"), at: revision) == record)
            #expect(try await session.record(key("none")) == nil)
            let conflict = try await session.put(
                key("c"), [4], terms: terms, if: [.termHeldByThisOnly(terms[0])])
            #expect(
                conflict
                    == .conflict(
                        SpineConflict(write: 0, condition: 0, modRevision: 0, holder: nil)))
            await session.close()
            await client.close()
        }
    }

    /// One entry applied twice would show in the version.
    @Test func aTokenIsAppliedOnceAcrossNodesAndRestarts() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            // Not kept between the calls: a node that somebody holds keeps its directory.
            func submit(_ body: Command.Body, to name: String) async throws -> CommandOutcome {
                let node = try #require(cluster.running[name]?.node)
                return try await node.proposer.submit(body, to: .default).get()
            }
            let id = LeaseID(77)
            _ = try await submit(.lease(.openSession(id, seconds: 600)), to: "n1")
            let batch = RecordBatch([
                RecordWrite(
                    key: key("k"), change: .put(value: [1], contentType: [], terms: []))
            ])
            let token = SessionToken(session: id, sequence: 1, answeredThrough: 0)
            let answer = try await submit(.write(batch, token), to: "n1").result
            let leader = try await cluster.leader()
            await cluster.stop(leader)
            try await cluster.start(leader)
            for name in cluster.names {
                #expect(
                    try await submit(.write(batch, token), to: name).result == answer, "\(name)")
            }
            let client = try cluster.client()
            #expect(try await client.get(.key("k")).keyValues.map(\.version) == [1])
            await client.close()
        }
    }

    /// Tasks that share a session, while their leader goes and comes.
    @Test func aSharedSessionCountsWithoutGapsOverAChangeOfLeader() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let client = try cluster.client()
            let session = try await client.openSession()
            let tasks = (0..<4).map { number in
                Task { () async throws -> [Int64] in
                    var versions: [Int64] = []
                    for _ in 0..<40 {
                        let outcome = try await session.put(Array("task/\(number)".utf8), [1])
                        guard case .written(_, let receipts) = outcome else { break }
                        versions += receipts.map(\.version)
                    }
                    return versions
                }
            }
            let leader = try await cluster.leader()
            await cluster.stop(leader)
            try await cluster.start(leader)
            for task in tasks { #expect(try await task.value == Array(1...40)) }
            await session.close()
            await client.close()
        }
    }
}
