import NodeRuntime
import Primitives
import RecordModel
import SpineClient
import Testing

/// Reads of `spine.v1.Records` through `SpineClient`, on real nodes.
@Suite(.serialized) struct RecordsReadTests {
    private func key(_ text: String) -> [UInt8] { Array(text.utf8) }

    private func texts(_ records: [SpineRecord]) -> [String] {
        records.map { String(decoding: $0.key, as: UTF8.self) }
    }

    @Test func aQueryIsOneAnswerWhileItsRecordsChange() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let client = try cluster.client()
            let session = try await client.openSession()
            for number in 0..<9 {
                _ = try await session.put(
                    key("r\(number)"), [1], terms: [SpineTerm("n", "\(9 - number)")])
            }
            var query = SpineQuery([[.prefix("n", "")], [.range("n", from: "3", to: "8")]])
            query.pageSize = 2
            query.parts = .terms
            var found: [SpineRecord] = []
            for try await record in client.records(query) {
                found.append(record)
                // Both what was read and what is still to come.
                for number in 0..<9 { _ = try await session.delete(key("r\(number)")) }
            }
            #expect(texts(found) == ["r6", "r5", "r4", "r3", "r2"])
            #expect(found.first?.terms == [SpineTerm("n", "3")])
            #expect(found.allSatisfy { $0.value.isEmpty })
            let first = try await client.page(of: SpineQuery(.exact("n", "5")))
            #expect(first.records.isEmpty && first.continuation == nil && first.staleness == .zero)

            let history = try await client.history(of: key("r4"), limit: 1)
            guard case .deletion = history.versions.first else {
                Issue.record("\(history)")
                return
            }
            let rest = try await client.history(of: key("r4"), after: history.continuation)
            guard case .put(let record) = rest.versions.first else {
                Issue.record("\(rest)")
                return
            }
            #expect(rest.versions.count == 1 && rest.continuation == nil)
            let then = try await client.page(
                of: SpineQuery(.exact("n", "5"), at: record.modRevision))
            #expect(then.records == [record])
            await session.close()
            await client.close()
        }
    }

    /// Whoever asks can seal a continuation: no number in it may do harm.
    @Test func aForgedContinuationIsRefused() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let node = try #require(cluster.running["n1"]?.node)
            let client = try cluster.client()
            let clause = RecordQuery.Clause(
                anyOf: [TermMatch(name: key("n"), values: .exact(key("1")))])
            func forged(_ revision: Revision) -> SpineContinuation {
                let after = QueryPosition(alternative: 0, value: [], key: [])
                return SpineContinuation(
                    bytes: QueryContinuation(revision: revision, after: after)
                        .token([clause], scope: key("\(node.cluster)/\(KeyspaceID.default)")))
            }
            let query = SpineQuery(.exact("n", "1"))
            let page = try await client.page(of: query, after: forged(.initial))
            #expect(page.records.isEmpty && page.continuation == nil)
            do throws(SpineError) {
                _ = try await client.page(of: query, after: forged(Revision(.min)))
                Issue.record("it was taken")
            } catch {
                #expect(error.grpcStatus == 3)
            }
            await client.close()
        }
    }

    /// The node that serves the feed is stopped in its middle.
    @Test func aFeedGoesOnAtAnotherNode() async throws {
        try await TestCluster.with(nodes: 3) { cluster in
            let client = try cluster.client()
            let writer = try cluster.client()
            let session = try await writer.openSession()
            guard case .written(let first, _) = try await session.put(key("f"), [0]) else { return }
            var seen: [[UInt8]] = []
            for try await next in client.changes(of: .prefix("f"), from: first) {
                for change in next.changes {
                    guard case .put(let record) = change.version else { continue }
                    seen.append(record.value)
                    if seen.count == 3 { await cluster.stop(cluster.names[0]) }
                    _ = try await session.put(key("f"), [UInt8(seen.count)])
                }
                if seen.count >= 9 { break }
            }
            await session.close()
            #expect(seen == (0..<9).map { [UInt8($0)] })
            await client.close()
            await writer.close()
        }
    }

    @Test func aRevisionThatIsGoneIsTold() async throws {
        try await TestCluster.with(nodes: 1) { cluster in
            let client = try cluster.client()
            do throws(SpineError) {
                _ = try await client.page(of: SpineQuery(.exact("n", "1"), at: 1_000))
                Issue.record("a future revision was answered")
            } catch {
                #expect(error.isRevisionUnavailable && error.code == .refused)
            }
            _ = try await client.put(key("a"), [1])
            _ = try await client.reading(key("a"), .linearizable)
            let reading = try await client.reading(key("a"), .within(.seconds(3_600)))
            #expect(reading.record?.value == [1])
            #expect(try #require(reading.staleness) > .zero)
            await client.close()
        }
    }
}
