import EtcdAPI
import Logging
import NIOCore
import NIOPosix
import RPC
import RecordModel
import Routing
import StoreAPI
import Testing
import WireProtocol

@testable import NodeRuntime

/// What the store is told about a request, by each way into it.
@Suite(.timeLimit(.minutes(1))) struct RequestContextTests {
    private struct Seen {
        var context: RequestContext
        var caller: Caller
    }

    /// A listener with the gateway, as `spined` assembles it. Its Range method reports its context.
    private func seen(
        after request: (_ port: Int, RPCClient) async throws -> Void
    ) async throws -> Seen {
        let (contexts, continuation) = AsyncStream.makeStream(of: RequestContext.self)
        let methods: [String: RPCMethod] = [
            MethodPath.KV.range: .unary { _, call, reply in
                if let context = try? call.request() { continuation.yield(context) }
                continuation.finish()
                reply.succeed(ByteBuffer())
            }
        ]
        var found: Seen?
        try await TestCluster.with(nodes: 1) { cluster in
            let store = NodeStore(try #require(cluster.running["n1"]?.node))
            let loops = MultiThreadedEventLoopGroup.singleton
            let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }
            let inner = RPCServer(
                settings: LocalClient.serverSettings, methods: methods, group: loops, logger: logger
            )
            let local = LocalClient(limits: store.limits)
            local.connect(to: inner)
            let status = HTTPStatusService(store: store, gateway: JSONGateway(client: local))
            let server = RPCServer(
                methods: methods, http1: status.handler, group: loops, logger: logger)
            let port = try #require(try await server.start(host: "127.0.0.1", port: 0).port)
            let client = RPCClient(host: "127.0.0.1", port: port, group: loops, logger: logger)
            try await request(port, client)
            for await context in contexts { found = Seen(context: context, caller: context.caller) }
            await client.close()
            await server.stop(within: .seconds(1))
            await local.close()
            await inner.stop(within: .seconds(1))
        }
        return try #require(found)
    }

    @Test func aClientCannotNameAnotherCaller() async throws {
        let seen = try await seen { _, client in
            _ = try await client.unary(
                MethodPath.KV.range, ByteBuffer(),
                metadata: [
                    "spine-keyspace": "fhir", "spine-caller": "192.0.2.1:1", "x-request-id": "r1",
                ])
        }
        #expect(seen.caller.address?.hasPrefix("127.0.0.1:") == true)
        #expect(seen.context.keyspace == .fhir)
        #expect(seen.context.requestID == "r1")
    }

    @Test func theGatewayForwardsItsClient() async throws {
        var connection: (any Channel)?
        var address: SocketAddress?
        let seen = try await seen { port, _ in
            let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
                .connect(host: "127.0.0.1", port: port).get()
            (connection, address) = (channel, channel.localAddress)
            let request =
                "POST /v3/kv/range HTTP/1.1\r\nHost: x\r\nX-Request-Id: r2\r\n"
                + "Grpc-Metadata-Spine-Keyspace: fhir\r\nContent-Length: 2\r\n\r\n{}"
            try await channel.writeAndFlush(ByteBuffer(string: request)).get()
        }
        try? await connection?.close().get()
        #expect(seen.caller.address == "127.0.0.1:\(try #require(address?.port))")
        #expect(seen.context.keyspace == .fhir)
        #expect(seen.context.requestID == "r2")
    }
}
