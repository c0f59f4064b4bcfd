import EtcdAPI
import Logging
import NIOPosix
import NodeRuntime
import RPC
import ResourceLimits
import StoreAPI
import Synchronization
import TransportSecurity

/// Ports for metrics and probes alone (`--listen-metrics-urls`). They open before those of the clients: a member
/// that still catches up can be watched, and is not taken for dead. It is not ready until then.
final class StatusListeners: Sendable {
    private let servers: [RPCServer]
    private let readiness: Readiness

    private final class Readiness: Sendable {
        let servesClients = Atomic(false)
    }

    private init(_ servers: [RPCServer], _ readiness: Readiness) {
        self.servers = servers
        self.readiness = readiness
    }

    static func start(
        node: Node, store: any Store, urls: [HostPort], security: ServerSecurity?,
        delay: ShutdownDelay, eventLoops: MultiThreadedEventLoopGroup, logger: Logger
    ) async throws(ConfigurationError) -> StatusListeners {
        let readiness = Readiness()
        let service = HTTPStatusService(
            store: store, servesClients: { readiness.servesClients.load(ordering: .relaxed) },
            isShuttingDown: { delay.hasBegun })
        var servers: [RPCServer] = []
        for url in urls {
            let server = RPCServer(
                settings: node.configuration.serverSettings, methods: [:], http1: service.handler,
                security: url.isSecure ? security : nil,
                limiter: node.configuration.processLimits.makeLimiter(.metrics, logger: logger),
                group: eventLoops, logger: logger)
            try await server.listen(at: url, flag: "--listen-metrics-urls")
            servers.append(server)
        }
        return StatusListeners(servers, readiness)
    }

    /// From now on the member is ready as far as its ports are concerned.
    func clientsAreServed() { readiness.servesClients.store(true, ordering: .relaxed) }

    func stop() async {
        for server in servers { await server.stop(within: .seconds(1)) }
    }
}

extension RPCServer {
    /// - Parameter flag: that gave the address, for the error.
    func listen(at url: HostPort, flag: String) async throws(ConfigurationError) {
        do throws(RPCServerError) {
            if let path = url.socketPath {
                _ = try await start(socketPath: path)
            } else {
                _ = try await start(host: url.host, port: url.port)
            }
        } catch {
            throw ConfigurationError(
                "\(flag): cannot listen on \(url): \(error); is another process using the port?")
        }
        try SocketFile.allowGroup(url, flag: flag)
    }
}
