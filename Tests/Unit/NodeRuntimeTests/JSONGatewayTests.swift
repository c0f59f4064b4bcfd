import struct Foundation.Data
import Logging
import NIOCore
import NIOPosix
import StoreAPI
import SwiftProtobuf
import Testing
import Threading
import WireProtocol

@testable import EtcdAPI
@testable import NodeRuntime
@testable import RPC

/// The gateway, and an election's observers, over methods that answer as each test needs it.
@Suite struct JSONGatewayTests {
    private static let noLeader = RPCStatus(.unavailable, "etcdserver: no leader")
    private static let noLeaderLine =
        #"{"error":{"grpc_code":14,"http_code":503,"message":"etcdserver: no leader","#
        + #""http_status":"Service Unavailable"}}"# + "\n"

    private static func client() throws -> LocalClient {
        LocalClient(limits: try TestCluster(nodes: 1).configuration("n1").storeLimits)
    }

    /// Runs `body` while the client's calls are answered by these methods alone.
    private static func serving(
        _ methods: [String: RPCMethod], to client: LocalClient? = nil,
        _ body: (LocalClient) async throws -> Void
    ) async throws {
        let client = try client ?? Self.client()
        let server = RPCServer(
            methods: methods, group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "test") { _ in SwiftLogNoOpLogHandler() })
        client.connect(to: server)
        do {
            try await body(client)
        } catch {
            await client.close()
            await server.stop(within: .zero)
            throw error
        }
        await client.close()
        await server.stop(within: .zero)
    }

    private static func post(
        _ path: String, _ json: String, _ client: LocalClient
    ) async -> HTTP1Response {
        await withCheckedContinuation { continuation in
            let request = HTTP1Request(
                method: "POST", path: path, body: ByteBuffer(string: json))
            let isItsPath = JSONGateway(client: client).answer(request) {
                continuation.resume(returning: $0)
            }
            precondition(isItsPath, "\(path) is not the gateway's")
        }
    }

    @Test(arguments: [
        ("/v3/kv/range", "{\n\"key\" 1}", "expected ':', but found '1' at line 2, column 7"),
        ("/v3/kv/range", #"{"key":"?"}"#, "encode keys and values in base64"),
        ("/v3/kv/get", "{}", "/v3/kv/range"),
    ])
    func aRefusalNamesItsCause(_ path: String, _ body: String, _ cause: String) async throws {
        try await Self.serving([:]) { client in
            let response = await Self.post(path, body, client)
            #expect(String(buffer: response.body).contains(cause))
        }
    }

    /// Patroni takes its lease for lost when a keep-alive succeeds without a time to live.
    @Test func aStreamThatFailsAtOnceSaysSoInItsStatus() async throws {
        let failing = RPCMethod.serverStreaming { _, _, writer in writer.finish(Self.noLeader) }
        try await Self.serving([MethodPath.Lease.keepAlive: failing]) { client in
            let response = await Self.post("/v3/lease/keepalive", #"{"ID":"7"}"#, client)
            #expect(response.status == 503)
            #expect(String(buffer: response.body) == Self.noLeaderLine)
            #expect(response.stream == nil)
        }
    }

    @Test func aStreamThatFailsLaterEndsWithTheError() async throws {
        let failing = RPCMethod.serverStreaming { _, _, writer in
            writer.write(ByteBuffer())
            writer.finish(Self.noLeader)
        }
        try await Self.serving([MethodPath.Watch.watch: failing]) { client in
            let response = await Self.post("/v3/watch", #"{"create_request":{}}"#, client)
            #expect(response.status == 200)
            #expect(String(buffer: response.body) == "{\"result\":{}}\n")
            let rest = try #require(response.stream)
            #expect(await rest.next() == ByteBuffer(string: Self.noLeaderLine))
            #expect(await rest.next() == nil)
        }
    }

    @Test func leasesAreKeptAliveBesideAsManyWatchesAsThereMayBe() async throws {
        let answering = RPCMethod.serverStreaming { _, _, writer in
            writer.write(ByteBuffer())
            writer.finish()
        }
        let methods = [
            MethodPath.Lease.keepAlive: answering, MethodPath.Watch.watch: answering,
        ]
        try await Self.serving(methods) { client in
            let watches = (0..<RequestLimits.gatewayStreams).map { _ in client.jsonStreams.take() }
            let another = await Self.post("/v3/watch", "{}", client)
            #expect(another.status == 429)
            let keepAlive = await Self.post("/v3/lease/keepalive", #"{"ID":"7"}"#, client)
            #expect(keepAlive.status == 200)
            withExtendedLifetime(watches) {}
        }
    }

    /// Each holds a call on the connection that tells waiting locks of their turn.
    @Test func whoObservesAnElectionCountsAsOneWhoWaits() async throws {
        let client = try Self.client()
        var elected = Etcdserverpb_RangeResponse()
        elected.kvs = [.with { $0.key = Data("election/1".utf8) }]
        let leader = ByteBuffer(bytes: try elected.serializedBytes() as [UInt8])
        var methods = ElectionService(client: client).methods
        methods[MethodPath.KV.range] = .unary { _, _, reply in reply.succeed(leader) }
        methods[MethodPath.Watch.watch] = .serverStreaming { _, _, _ in }
        try await Self.serving(methods, to: client) { client in
            func observe() throws -> RPCMessageStream {
                try client.stream(
                    MethodPath.Election.observe, V3electionpb_LeaderRequest(), [:], .json)
            }
            var observer = try observe().makeAsyncIterator()
            let first = try await observer.next()
            #expect(first != nil)
            let others = (0..<RequestLimits.lockWaiters).map { _ in client.waiters.take() }
            #expect(others.count { $0 == nil } == 1)

            var another = try observe().makeAsyncIterator()
            let error = await #expect(throws: RPCClientError.self) { try await another.next() }
            #expect(error?.status.code == .resourceExhausted)
            withExtendedLifetime((observer, others)) {}
        }
    }

    @Test func unknownFieldsArePassedOverAndUnknownNamesOfAnEnumerationAreNot() throws {
        let route = try #require(JSONGateway.routes["/kv/range"])
        let newer = #"{"key":"YQ==","unheard":{"of":[1]},"sort_order":"DESCEND"}"#
        let request = try route.request(ByteBuffer(string: newer))
        let range = try Etcdserverpb_RangeRequest(
            serializedBytes: Array(request.readableBytesView))
        #expect(range.key == Data("a".utf8))
        #expect(range.sortOrder == .descend)
        #expect(throws: JSONDecodingError.self) {
            try route.request(ByteBuffer(string: #"{"key":"YQ==","sort_order":"SIDEWAYS"}"#))
        }
    }
}
