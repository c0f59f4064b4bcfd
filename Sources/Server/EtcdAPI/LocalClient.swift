import NIOCore
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Synchronization
import Threading
import TransportSecurity
import WireProtocol
import struct Foundation.Data

/// This node's own client: what is built of calls that any client could make goes this way, so that it
/// means the same and needs no way of its own (`JSONGateway`, `LockService`, `ElectionService`).
///
/// What waits, or is not read, must not keep what others wait for from being done. So there is a
/// connection for each kind of call, and those that last are counted.
package final class LocalClient: Sendable {
    enum Lane: CaseIterable {
        /// What locks and elections are made of, and keep-alives in JSON: short, and small.
        case steps
        /// Watches of those who wait for a lock or an election, or observe one.
        case waits
        /// Other requests of the gateway.
        case json
        /// Those that last until their client goes, or its turn comes.
        case jsonStreams
    }

    /// Of the server that `connect(to:)` is given. Its clients are few connections with many streams, of
    /// which any may be read slowly.
    package static var serverSettings: RPCServerSettings {
        var settings = RPCServerSettings()
        settings.streamOutboundBytesHigh = 128 << 10
        settings.streamOutboundBytesLow = 64 << 10
        settings.connectionOutboundBytesHigh = 512 << 20
        settings.connectionOutboundBytesMax = 1 << 30
        // Each connection carries many, who are not to lose it for one that has stopped reading.
        settings.outboundBytesMax = .max
        settings.isInProcess = true
        return settings
    }

    /// Of `waits`.
    let waiters = Slots(RequestLimits.lockWaiters)
    let jsonStreams = Slots(RequestLimits.gatewayStreams)
    /// Given once the server is made, since the server's methods need this object.
    private let clients = Mutex<[Lane: RPCClient]>([:])

    let limits: StoreLimits
    var messageLimits: MessageLimits { .etcd(limits) }

    package init(limits: StoreLimits) { self.limits = limits }

    package func connect(to server: RPCServer) {
        clients.withLock { clients in
            for lane in Lane.allCases {
                var settings = RPCClientSettings()
                settings.memory = limits.memory
                if lane == .json {
                    // An answer stands in memory twice, in two encodings.
                    settings.responseBytesMax = RequestLimits.gatewayAnswerBytes
                    settings.concurrentCallsMax = RequestLimits.gatewayCalls
                }
                clients[lane] = server.makeLocalClient(settings: settings)
            }
        }
    }

    /// Calls are refused from now on.
    package func close() async {
        let clients = clients.withLock { clients in
            defer { clients = [:] }
            return clients
        }
        for client in clients.values { await client.close() }
    }

    func open(_ lane: Lane) throws(RPCClientError) -> RPCClient {
        guard let client = clients.withLock({ $0[lane] }) else {
            throw RPCClientError(
                status: RPCStatus(.unavailable, EtcdError.stopped.message), wasSent: false)
        }
        return client
    }

    /// To be held by whoever has a call in `waits` for long. Without it there might be more of them than the
    /// connection carries, and a lock's watch would not hear that its turn has come.
    func takeWaiter() throws(RPCStatus) -> Slots.Slot {
        guard let waiter = waiters.take() else {
            throw RPCStatus(
                .resourceExhausted,
                "spine: this member is at its limit of \(RequestLimits.lockWaiters) calls "
                    + "waiting for locks and elections; retry later or at another member")
        }
        return waiter
    }

    /// A short call.
    func call<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, _ type: Response.Type,
        _ metadata: RPCMetadata
    ) async throws -> Response {
        let bytes: [UInt8] = try request.serializedBytes()
        let answer = try await open(.steps).unary(
            path, ByteBuffer(bytes: bytes), metadata: metadata)
        return try Response(serializedBytes: Array(answer.readableBytesView))
    }

    /// One request, a stream of answers.
    func stream(
        _ path: String, _ request: some SwiftProtobuf.Message, _ metadata: RPCMetadata,
        _ lane: Lane
    ) throws -> RPCMessageStream {
        let bytes: [UInt8] = try request.serializedBytes()
        return try open(lane).serverStreaming(path, ByteBuffer(bytes: bytes), metadata: metadata)
    }
}

extension LocalClient {
    /// A method that is made of other calls. When its client has gone, its task is cancelled.
    func method<Request: SwiftProtobuf.Message, Response: SwiftProtobuf.Message>(
        _ type: Request.Type,
        _ body: @escaping @Sendable (Request, RPCMetadata) async throws -> Response
    ) -> RPCMethod {
        .unary { [limits = messageLimits] message, context, reply in
            let request: Request
            let metadata: RPCMetadata
            do throws(EtcdError) {
                request = try limits.decode(message)
                metadata = try Self.forwarding(context)
            } catch {
                return reply.fail(RPCStatus(error))
            }
            let task = Task {
                do {
                    let answer: [UInt8] = try await body(request, metadata).serializedBytes()
                    reply.succeed(ByteBuffer(bytes: answer))
                } catch {
                    reply.fail(Self.status(of: error))
                }
            }
            context.onCancel { task.cancel() }
        }
    }

    /// The metadata of calls that are made on behalf of `call`.
    static func forwarding(_ call: RPCCallContext) throws(EtcdError) -> RPCMetadata {
        RPCMetadata(
            forwarding: call, keyspace: try call.metadata.keyspace().name,
            credentials: call.observer?.identity.map(Credentials.forwarded) ?? .missing)
    }

    static func status(of error: any Error) -> RPCStatus {
        switch error {
        case let error as RPCClientError: error.status
        case let error as RPCStatus: error
        case let error as EtcdError: RPCStatus(error)
        case is CancellationError: RPCStatus(.cancelled, "cancelled by the client")
        default: RPCStatus(.internalError, "spine: \(ErrorText.describe(error))")
        }
    }
}
