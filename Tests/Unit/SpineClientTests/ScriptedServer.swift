import Logging
import Metrics
import MetricsTestKit
import NIOCore
import NIOPosix
import RPC
import SpineClient
import SwiftProtobuf
import Synchronization
import WireProtocol

/// A server that answers as its script says and counts what it was asked: what a node could do to
/// a client, without a node.
final class ScriptedServer: Sendable {
    enum Answer: Sendable {
        case put(revision: Int64)
        case range(revision: Int64)
        case message(any SwiftProtobuf.Message)
        /// Answers when the stream ends.
        case late(any SwiftProtobuf.Message, AsyncStream<Void>)
        case status(RPCStatus)
        /// Takes the request and closes every connection instead of answering.
        case hangUp
        /// Answers nothing for as long as somebody waits.
        case silence
    }

    private let script: Mutex<[Answer]>
    private let asked = Mutex<[String]>([])
    private let headers = Mutex<[RPCMetadata]>([])
    private let written = Mutex<[Spine_V1_WriteRequest]>([])
    private let server = Mutex<RPCServer?>(nil)
    private let port = Mutex(0)

    init(_ script: [Answer]) {
        self.script = Mutex(script)
    }

    /// The methods that were called, in order.
    var calls: [String] { asked.withLock { $0 } }
    /// What they were called with.
    var metadata: [RPCMetadata] { headers.withLock { $0 } }
    /// What `spine.v1.Records/Write` was asked, in order.
    var writes: [Spine_V1_WriteRequest] { written.withLock { $0 } }
    var endpoint: String { "127.0.0.1:\(port.withLock { $0 })" }

    func start() async throws {
        let handler: RPCUnaryHandler = { [self] message, context, reply in
            if context.path == MethodPath.Records.write,
                let request = try? Spine_V1_WriteRequest(
                    serializedBytes: Array(message.readableBytesView))
            {
                written.withLock { $0.append(request) }
            }
            answer(context, reply)
        }
        let paths = [
            MethodPath.KV.put, MethodPath.KV.range, MethodPath.KV.deleteRange, MethodPath.KV.txn,
            MethodPath.Records.get, MethodPath.Records.write, MethodPath.Records.openSession,
            MethodPath.Records.closeSession, MethodPath.Records.query,
            MethodPath.Records.retention, MethodPath.Records.hold, MethodPath.Lease.grant,
            MethodPath.Lease.revoke, MethodPath.Auth.authenticate,
        ]
        let server = RPCServer(
            methods: Dictionary(uniqueKeysWithValues: paths.map { ($0, .unary(handler)) }),
            group: MultiThreadedEventLoopGroup.singleton,
            logger: Logger(label: "scripted") { _ in SwiftLogNoOpLogHandler() })
        let address = try await server.start(host: "127.0.0.1", port: 0)
        self.server.withLock { $0 = server }
        port.withLock { $0 = address.port ?? 0 }
    }

    func stop() async {
        await server.withLock { $0 }?.stop(within: .zero)
    }

    private func answer(_ context: RPCCallContext, _ reply: RPCReply) {
        asked.withLock { $0.append(context.path) }
        headers.withLock { $0.append(context.metadata) }
        let next = script.withLock { $0.isEmpty ? nil : $0.removeFirst() }
        switch next {
        case .put(let revision):
            var response = Etcdserverpb_PutResponse()
            response.header.revision = revision
            succeed(response, reply)
        case .range(let revision):
            var response = Etcdserverpb_RangeResponse()
            response.header.revision = revision
            succeed(response, reply)
        case .message(let message): succeed(message, reply)
        case .late(let message, let signal):
            Task {
                for await _ in signal {}
                succeed(message, reply)
            }
        case .status(let status): reply.fail(status)
        case .hangUp:
            Task {
                await stop()
                reply.fail(RPCStatus(.unavailable, "nobody hears this"))
            }
        case .silence:
            context.onCancel { reply.fail(RPCStatus(.cancelled, "nobody hears this")) }
        case nil: reply.fail(RPCStatus(.internalError, "the script has ended"))
        }
    }

    private func succeed(_ message: some SwiftProtobuf.Message, _ reply: RPCReply) {
        do {
            let bytes: [UInt8] = try message.serializedBytes()
            reply.succeed(ByteBuffer(bytes: bytes))
        } catch {
            reply.fail(RPCStatus(.internalError, "\(error)"))
        }
    }

    /// Runs `body` with the servers started, and a client of all of them in order.
    ///
    /// - Parameter metrics: what the client counts.
    static func with(
        _ scripts: [Answer]..., metrics: TestMetrics = TestMetrics(),
        body: (SpineClient, [ScriptedServer]) async throws -> Void
    ) async throws {
        let servers = scripts.map(ScriptedServer.init)
        for server in servers { try await server.start() }
        let client = try client(of: servers, metrics)
        do {
            try await body(client, servers)
        } catch {
            await client.close()
            for server in servers { await server.stop() }
            throw error
        }
        await client.close()
        for server in servers { await server.stop() }
    }

    /// It takes the metrics system that there is when it is made.
    private static func client(
        of servers: [ScriptedServer], _ metrics: TestMetrics
    ) throws -> SpineClient {
        // None of these scenarios is about time, and other tests may hold the threads for long.
        var settings = SpineClient.Settings()
        settings.timeout = .seconds(600)
        return try withMetricsFactory(metrics) { [settings] in
            try SpineClient(endpoints: servers.map(\.endpoint), settings: settings)
        }
    }
}
