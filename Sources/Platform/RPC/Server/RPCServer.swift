import Logging
import NIOCore
import NIOPosix
import ResourceLimits
import Synchronization
import TransportSecurity

/// Why a server did not start.
package enum RPCServerError: Error, Sendable {
    /// The address is in use, or is not one of this machine.
    case bindFailed(host: String, port: Int, reason: String)
    /// `start` was called on a server that runs or has been stopped.
    case alreadyStarted
}

extension RPCServerError: CustomStringConvertible {
    package var description: String {
        switch self {
        case .bindFailed(_, _, let reason): reason
        case .alreadyStarted: "the server has already been started"
        }
    }
}

/// Serves gRPC over HTTP/2 with prior knowledge, and HTTP/1.1, on one port, over TLS if asked to. On a port without
/// gRPC, an `HTTPService` can take both versions of HTTP.
///
/// Knows neither protobuf nor records: bytes come in, bytes go out. `grpc.health.v1.Health/Check`
/// is built in.
package final class RPCServer: Sendable {
    private struct State {
        var isStarted = false
        var isStopping = false
        var listener: (any Channel)?
        var connections: [ObjectIdentifier: any Channel] = [:]
        var outboxes: [ObjectIdentifier: ConnectionOutbox] = [:]
        var queues: [ObjectIdentifier: EventLoopQueue] = [:]
    }

    package let settings: RPCServerSettings
    private let methods: MethodTable
    private let unreadAnswers: UnreadAnswers
    private let health: HealthService
    private let http: HTTPPort
    private let security: ServerSecurity?
    private let limiter: ConnectionLimiter
    private let group: any EventLoopGroup
    private let logger: Logger
    private let state = Mutex(State())
    private let shutdown = ShutdownNotice()
    private let allClosed = ConnectionCount()

    /// - Parameters:
    ///   - methods: what to do by path, such as `/etcdserverpb.KV/Range`.
    ///   - gates: of some of them, by path.
    ///   - http1: answers HTTP/1.1 requests; without it each is answered with 404.
    ///   - service: serves them in place of `http1`.
    ///   - security: TLS; nil serves clear text.
    ///   - limiter: nil takes the connection limit and handshake timeout from `settings`.
    ///   - isReady: while it is false, gRPC health reports every service as not serving. It must not block.
    package init(
        settings: RPCServerSettings = RPCServerSettings(), methods: [String: RPCMethod],
        gates: [String: RPCGate] = [:], http1: HTTP1Handler? = nil,
        service: (any HTTPService)? = nil, security: ServerSecurity? = nil,
        limiter: ConnectionLimiter? = nil, isReady: @escaping @Sendable () -> Bool = { true },
        group: any EventLoopGroup, logger: Logger
    ) {
        let health = HealthService(services: MethodTable(methods).serviceNames, isReady: isReady)
        var methods = methods
        methods[HealthService.checkPath] = .unary { health.check($0, $1, $2) }
        self.settings = settings
        self.methods = MethodTable(methods, gates: gates)
        unreadAnswers = UnreadAnswers(settings)
        self.health = health
        http = HTTPPort(
            service ?? WholeRequestService(http1, settings: settings), memory: settings.memory
        ) { [shutdown, isShuttingDown = settings.isShuttingDown] in
            shutdown.isAnnounced.load(ordering: .relaxed) || isShuttingDown()
        }
        self.security = security
        self.limiter =
            limiter
            ?? ConnectionLimiter(
                name: "rpc", connectionsMax: settings.connectionsMax,
                handshakeTimeout: settings.protocolDetectionTimeout, logger: logger)
        self.group = group
        self.logger = logger
    }

    /// Binds and serves. Port 0 takes a free one.
    ///
    /// - Returns: the address it listens on.
    package func start(host: String, port: Int) async throws(RPCServerError) -> SocketAddress {
        try await start(host: host, port: port) {
            $0.childChannelOption(.tcpOption(.tcp_nodelay), value: 1).childKeepalive()
                .bind(host: host, port: port)
        }
    }

    /// Serves on a Unix socket. Its file must not exist, and is removed when the server stops.
    package func start(socketPath: String) async throws(RPCServerError) -> SocketAddress {
        try await start(host: socketPath, port: 0) { $0.bind(unixDomainSocketPath: socketPath) }
    }

    private func start(
        host: String, port: Int, bind: (ServerBootstrap) -> EventLoopFuture<any Channel>
    ) async throws(RPCServerError) -> SocketAddress {
        let mayStart = state.withLock { state in
            defer { state.isStarted = true }
            return !state.isStarted && !state.isStopping
        }
        guard mayStart else { throw .alreadyStarted }
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 1024)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try self.limiter.attach(toListener: channel)
                }
            }
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let refusal = try self.limiter.admit(channel, explainsRefusal: true)
                    try self.accept(channel, security: self.security, refusal: refusal)
                }
            }
        do {
            let listener = try await bind(bootstrap).get()
            let isStopping = state.withLock { state in
                state.listener = listener
                return state.isStopping
            }
            // Stopped while it was binding.
            if isStopping { listener.close(promise: nil) }
            guard let address = listener.localAddress else {
                throw RPCServerError.bindFailed(
                    host: host, port: port, reason: "the listener has no address")
            }
            return address
        } catch let error as RPCServerError {
            throw error
        } catch {
            // Another address may be tried.
            state.withLock { $0.isStarted = false }
            throw .bindFailed(host: host, port: port, reason: ErrorText.describe(error))
        }
    }

    /// A client of this server within its process, over a pair of sockets: no port, no TLS and no
    /// certificate is needed. It may be made before the server listens.
    package func makeLocalClient(settings: RPCClientSettings = RPCClientSettings()) -> RPCClient {
        RPCClient(
            target: .local { [weak self] in
                guard let self else { throw ChannelError.ioOnClosedChannel }
                return try connectLocally()
            }, settings: settings, group: group, logger: logger)
    }

    /// Serves a connection that another listener has accepted and authenticated. Call it on its event loop.
    package func adopt(_ channel: any Channel) throws { try accept(channel, security: nil) }

    /// - Returns: the client's end of a new connection, which whoever takes it closes.
    private func connectLocally() throws -> NIOBSDSocket.Handle {
        let (own, client) = try SocketPair.make()
        ClientBootstrap(group: group)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { try self.accept(channel, security: nil) }
            }
            .withConnectedSocket(own)
            .whenFailure { [logger] error in
                logger.error("an in-process connection failed: \(ErrorText.describe(error))")
            }
        return client
    }

    /// Fails the health checks and ends each HTTP/1.1 connection after its next response, but keeps serving. A load
    /// balancer of TCP connections can move a client only when it reconnects.
    package func announceShutdown() {
        health.setAll(serving: false)
        shutdown.isAnnounced.store(true, ordering: .relaxed)
    }

    /// Stops accepting, sends GOAWAY, lets open calls finish for at most `grace`, then closes
    /// every connection. Health checks answer NOT_SERVING meanwhile. A second call waits as well.
    package func stop(within grace: Duration) async {
        health.setAll(serving: false)
        let (listener, connections, outboxes) = state.withLock { state in
            state.isStarted = true
            state.isStopping = true
            let listener = state.listener
            state.listener = nil
            return (listener, Array(state.connections.values), Array(state.outboxes.values))
        }
        try? await listener?.close().get()
        for outbox in outboxes { outbox.enqueue(.drain) }
        for connection in connections {
            connection.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
        }
        await withTaskGroup(of: Void.self) { tasks in
            tasks.addTask { await self.allClosed.waitForZero() }
            tasks.addTask {
                try? await Task.sleep(for: grace)
                self.closeAll()
            }
            await tasks.next()
            tasks.cancelAll()
        }
        closeAll()
        await allClosed.waitForZero()
    }

    /// What `grpc.health.v1.Health/Check` answers for a service; the empty name is the whole
    /// server, which serves from the start. Any thread.
    package func setHealth(serving: Bool, service: String = "") {
        health.set(service, serving: serving)
    }

    /// Bytes of answers that have not left yet, mostly because their clients do not read.
    package var unreadBytes: Int { unreadAnswers.bytes }
    /// The same, of the connection with the most of them.
    package var unreadBytesMost: Int { unreadAnswers.bytesMost }

    private func closeAll() {
        for connection in state.withLock({ Array($0.connections.values) }) {
            connection.close(promise: nil)
        }
    }

    // MARK: Connections, on their event loops

    /// - Parameter refusal: why the connection is not served.
    private func accept(_ channel: any Channel, security: ServerSecurity?, refusal: String? = nil)
        throws
    {
        let id = ObjectIdentifier(channel)
        let isTaken = state.withLock { state in
            guard !state.isStopping else { return false }
            state.connections[id] = channel
            return true
        }
        guard isTaken else { throw ChannelError.ioOnClosedChannel }
        allClosed.increment()
        channel.closeFuture.whenComplete { _ in
            self.state.withLock { state in
                state.connections[id] = nil
                state.outboxes[id] = nil
            }
            self.allClosed.decrement()
        }
        if http.isOnlyService {
            try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: true)
        }
        let detector = ProtocolDetector(
            closesAtStop: http.isOnlyService,
            configure: { channel, detected in
                let name = security?.certificateName(on: channel)
                switch detected {
                // A GOAWAY must follow SETTINGS, which resets a gRPC client's backoff
                // (grpc/grpc `doc/connection-backoff.md`): it would reconnect at once.
                case .http2 where refusal != nil: channel.abort()
                case .http2 where self.http.isOnlyService:
                    try channel.syncOptions?.setOption(.allowRemoteHalfClosure, value: false)
                    try self.http.configureHTTP2(channel, certificateName: name)
                case .http2: return try self.configureGRPC(channel, certificateName: name)
                case .http1:
                    try self.http.configureHTTP1(channel, certificateName: name, refusal: refusal)
                }
                if self.state.withLock({ $0.isStopping }) {
                    channel.pipeline.fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
                }
            },
            failed: { [logger, remote = channel.remoteAddress] error in
                logger.info(
                    "rejected connection",
                    metadata: [
                        "remote": "\(remote?.description ?? "unknown")",
                        "error": "\(ErrorText.describe(error))",
                    ])
            })
        if let security {
            try channel.pipeline.syncOperations.addHandler(security.makeHandler())
        }
        try channel.pipeline.syncOperations.addHandler(detector)
    }

    private func configureGRPC(_ channel: any Channel, certificateName: String?) throws {
        let outbox = ConnectionOutbox(
            queue: queue(of: channel.eventLoop), peer: channel.remoteAddress,
            certificateName: certificateName, settings: settings)
        let connection = ServerConnection(
            settings: settings, methods: methods, outbox: outbox, unreadAnswers: unreadAnswers,
            logger: logger)
        let isStopping = state.withLock { state in
            state.outboxes[ObjectIdentifier(channel)] = outbox
            return state.isStopping
        }
        try channel.pipeline.syncOperations.addHandler(connection)
        if isStopping { outbox.enqueue(.drain) }
    }

    /// One for each event loop, which there are few of.
    private func queue(of eventLoop: any EventLoop) -> EventLoopQueue {
        state.withLock { state in
            let known = state.queues[ObjectIdentifier(eventLoop)]
            let queue = known ?? EventLoopQueue(eventLoop: eventLoop)
            state.queues[ObjectIdentifier(eventLoop)] = queue
            return queue
        }
    }
}

private final class ShutdownNotice: Sendable {
    let isAnnounced: Atomic<Bool> = Atomic(false)
}

/// Counts open connections and wakes who waits for none.
private final class ConnectionCount: Sendable {
    private struct State {
        var count = 0
        var nextWaiter = 0
        var waiters: [Int: CheckedContinuation<Void, Never>] = [:]
    }
    private let state = Mutex(State())

    func increment() {
        state.withLock { $0.count += 1 }
    }

    func decrement() {
        let waiters = state.withLock { state in
            state.count -= 1
            guard state.count == 0 else { return [CheckedContinuation<Void, Never>]() }
            let waiters = Array(state.waiters.values)
            state.waiters = [:]
            return waiters
        }
        for waiter in waiters { waiter.resume() }
    }

    /// Returns early when its task is cancelled.
    func waitForZero() async {
        let id = state.withLock { state in
            defer { state.nextWaiter += 1 }
            return state.nextWaiter
        }
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let isZero = state.withLock { state in
                    if state.count == 0 || Task.isCancelled { return true }
                    state.waiters[id] = continuation
                    return false
                }
                if isZero { continuation.resume() }
            }
        } onCancel: {
            state.withLock { $0.waiters.removeValue(forKey: id) }?.resume()
        }
    }
}
