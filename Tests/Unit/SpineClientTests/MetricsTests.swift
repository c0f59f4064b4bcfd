import MetricsTestKit
import RPC
import SpineClient
import Testing
import WireProtocol

/// What an operator's metrics say of a client: names, dimensions and counts are what the guide promises.
@Suite struct MetricsTests {
    private let metrics = TestMetrics()

    /// Requests that were timed under these dimensions, and maybe others.
    private func count(_ dimensions: [(String, String)] = []) -> Int {
        metrics.timers(label: "spine_client_request_duration_seconds", dimensions: dimensions)
            .reduce(0) { $0 + $1.values.count }
    }

    private func retries(of method: String) -> Int64 {
        metrics.counters(label: "spine_client_retries_total", dimensions: [("method", method)])
            .reduce(0) { $0 + $1.totalValue }
    }

    @Test func requestsAreTimedByMethodAndOutcome() async throws {
        let compacted = RPCStatus(
            .outOfRange, "etcdserver: mvcc: required revision has been compacted")
        try await ScriptedServer.with(
            [.put(revision: 2), .put(revision: 3), .range(revision: 3), .status(compacted)],
            metrics: metrics
        ) { client, _ in
            try await client.put([1], [1])
            try await client.put([1], [2])
            _ = try await client.get(.key("k"))
            await #expect(throws: SpineError.self) { try await client.get(.all) }
        }
        let service = ("service", "etcdserverpb.KV")
        #expect(count([service, ("method", "Put"), ("outcome", "ok")]) == 2)
        #expect(count([service, ("method", "Range"), ("outcome", "ok")]) == 1)
        #expect(count([service, ("method", "Range"), ("outcome", "refused")]) == 1)
        #expect(count() == 4)
    }

    @Test func aRequestIsOneWhateverItTakes() async throws {
        let noLeader = RPCStatus(.unavailable, "etcdserver: no leader")
        try await ScriptedServer.with(
            [.status(noLeader)], [.put(revision: 2)], metrics: metrics
        ) { client, _ in
            try await client.put([1], [1])
        }
        #expect(count() == 1)
        #expect(retries(of: "Put") == 1)
        #expect(try metrics.expectCounter("spine_client_failovers_total").totalValue == 1)
    }

    /// The write of a session is sent again with its token: still one request.
    @Test func soIsAWriteThroughASession() async throws {
        var session = Spine_V1_OpenSessionResponse()
        session.session = 1
        session.seconds = 600
        session.answersMax = 8
        var written = Spine_V1_WriteResponse()
        written.revision = 5
        written.results = [Spine_V1_WriteResult()]
        try await ScriptedServer.with(
            [.message(session), .status(RPCStatus(.unavailable, "etcdserver: request timed out"))],
            [.message(written)], metrics: metrics
        ) { client, _ in
            let session = try await client.openSession()
            _ = try await session.put([1], [2])
        }
        #expect(count([("method", "Write"), ("outcome", "ok")]) == 1)
        #expect(retries(of: "Write") == 1)
    }

    @Test func whatIsUnderWayComesBackToNothing() async throws {
        try await ScriptedServer.with(
            [.put(revision: 2), .status(RPCStatus(.unknown))], metrics: metrics
        ) { client, _ in
            try await client.put([1], [1])
            await #expect(throws: SpineError.self) { try await client.put([1], [1]) }
        }
        let underWay = try metrics.expectMeter("spine_client_requests_under_way")
        #expect(underWay.values == [1, 0, 1, 0])
    }
}
