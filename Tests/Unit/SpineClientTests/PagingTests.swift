import RPC
import SpineClient
import Testing
import WireProtocol

/// How the client puts a query's pages together, and what it does where there are none.
@Suite struct PagingTests {
    private static func page(_ keys: [UInt8], continuation: UInt8?) -> ScriptedServer.Answer {
        var response = Spine_V1_QueryResponse()
        response.revision = 5
        response.records = keys.map { key in
            var record = Spine_V1_Record()
            record.key.append(key)
            return record
        }
        if let continuation { response.continuation.append(continuation) }
        return .message(response)
    }

    /// The second page has nothing to tell, and the first node does not give the third.
    @Test func pagesAreJoinedOverEmptyOnesAndFailures() async throws {
        try await ScriptedServer.with(
            [
                Self.page([1, 2], continuation: 7), Self.page([], continuation: 8),
                .status(RPCStatus(.unavailable, "etcdserver: server stopped")),
            ], [Self.page([3], continuation: nil)]
        ) { client, servers in
            var found: [[UInt8]] = []
            for try await record in client.records(SpineQuery(.exact("a", "b"))) {
                found.append(record.key)
            }
            #expect(found == [[1], [2], [3]])
            #expect(servers.map(\.calls.count) == [3, 1])
        }
    }

    @Test func aPastThatIsGoneIsAnErrorOfItsOwn() async throws {
        let gone = RPCStatus(.outOfRange, "spine: begin again")
        try await ScriptedServer.with(
            [Self.page([1], continuation: 7), .status(gone)], [Self.page([2], continuation: nil)]
        ) { client, servers in
            var found = 0
            do throws(SpineError) {
                for try await _ in client.records(SpineQuery(.exact("a", "b"))) { found += 1 }
                Issue.record("the query ended well")
            } catch {
                #expect(error.isRevisionUnavailable)
            }
            #expect(found == 1 && servers[1].calls.isEmpty)
        }
    }

    @Test func plainEtcdIsReadAsOfNow() async throws {
        try await ScriptedServer.with(
            [.status(RPCStatus(.unimplemented)), .range(revision: 3)]
        ) { client, _ in
            let reading = try await client.reading([1], .within(.seconds(5)))
            #expect(reading == SpineReading(revision: 3, record: nil, staleness: .zero))
        }
    }
}
