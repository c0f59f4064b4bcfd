import EtcdAPI
import Logging
import NIOPosix
import NodeRuntime
import RPC
import ResourceLimits
import StoreAPI
import TransportSecurity

/// Ports for metrics and probes alone (`--listen-metrics-urls`). They open before those of the clients: a member
/// that still catches up can be watched, and is not taken for dead. It is not ready until then.
final class StatusListeners: Sendable {
    private let servers: [RPCServer]

    private init(_ servers: [RPCServer]) { self.servers = servers }

    static func start(
        node: Node, store: any Store, urls: [HostPort], security: ServerSecurity?,
        readiness: Readiness, eventLoops: MultiThreadedEventLoopGroup, logger: Logger
    ) async throws(ConfigurationError) -> StatusListeners {
        let service = HTTPStatusService(
            store: store, servesClients: { !readiness.isStarting },
            isShuttingDown: { readiness.isShuttingDown })
        var servers: [RPCServer] = []
        for url in urls {
            let server = RPCServer(
                settings: node.configuration.serverSettings, methods: [:], http1: service.handler,
                security: url.isSecure ? security : nil,
                limiter: node.configuration.processLimits.makeLimiter(.metrics, logger: logger),
                isReady: { service.shouldGetClients },
                group: eventLoops, logger: logger)
            try await server.listen(at: url, flag: "--listen-metrics-urls")
            servers.append(server)
        }
        return StatusListeners(servers)
    }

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
