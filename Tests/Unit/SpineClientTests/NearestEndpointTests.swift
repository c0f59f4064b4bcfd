import RPC
import SpineClient
import Testing
import WireProtocol

/// Reads that may be a little old stay near, whoever answers the others.
@Suite struct NearestEndpointTests {
    private static func record(revision: Int64) -> ScriptedServer.Answer {
        var response = Spine_V1_GetResponse()
        response.revision = revision
        return .message(response)
    }

    @Test func aReadThatMayBeOldGoesBackToTheFirstEndpoint() async throws {
        let noLeader = RPCStatus(.unavailable, "etcdserver: no leader")
        try await ScriptedServer.with(
            [.status(noLeader), Self.record(revision: 1)],
            [.put(revision: 2), Self.record(revision: 2), .put(revision: 3)]
        ) { client, servers in
            _ = try await client.put([1], [1])
            let near = try await client.reading([1], .any)
            #expect(near.revision == 1)
            // Neither what must be new nor a write follows it there.
            let new = try await client.reading([1], .linearizable)
            #expect(new.revision == 2)
            _ = try await client.put([1], [1])
            #expect(servers.map(\.calls.count) == [2, 3])
        }
    }

    @Test func afterAFailureTheNextReadsBeginElsewhere() async throws {
        let stopped = RPCStatus(.unavailable, "etcdserver: server stopped")
        try await ScriptedServer.with(
            [.status(stopped)], [Self.record(revision: 1), Self.record(revision: 2)]
        ) { client, servers in
            for revision: Int64 in [1, 2] {
                let reading = try await client.reading([1], .within(.seconds(5)))
                #expect(reading.revision == revision)
            }
            #expect(servers.map(\.calls.count) == [1, 2])
        }
    }

    @Test func afterAPauseOneReadLooksWhetherItIsBack() {
        var nearest = NearestEndpoint()
        let start = ContinuousClock.now
        let later = start + NearestEndpoint.pause
        let asked1 = nearest.isToBeAsked(at: start)
        #expect(asked1)
        nearest.failed(at: start)
        let asked2 = nearest.isToBeAsked(at: start + .seconds(1))
        #expect(!asked2)
        let asked3 = nearest.isToBeAsked(at: later)
        #expect(asked3)
        let asked4 = nearest.isToBeAsked(at: later)
        #expect(!asked4, "two looked at once")
        nearest.answered()
        let asked5 = nearest.isToBeAsked(at: later)
        #expect(asked5)
    }
}
