import Glibc
import NIOCore
import NIOPosix
import TransportSecurity

/// Where a client's connections lead.
enum ConnectionTarget: Sendable {
    case address(host: String, port: Int, ClientSecurity?)
    /// A Unix socket. With TLS, the server's certificate must be valid for `localhost`.
    case socket(path: String, ClientSecurity?)
    /// A server of this process: the body gives the client's end of a new connection.
    case local(@Sendable () throws -> NIOBSDSocket.Handle)

    /// As HTTP/2's `:authority` says it.
    var authority: String {
        switch self {
        case .address(let host, let port, _): "\(host):\(port)"
        case .socket, .local: "localhost"
        }
    }

    /// For errors.
    var name: String { if case .socket(let path, _) = self { path } else { authority } }

    var isSecure: Bool { tls != nil }

    private var tls: (security: ClientSecurity, host: String)? {
        switch self {
        case .address(let host, _, let security): security.map { ($0, host) }
        case .socket(_, let security): security.map { ($0, "localhost") }
        case .local: nil
        }
    }

    /// The first handler, with TLS.
    func makeSecurityHandler(expecting expectation: ClientSecurity.Expectation?) throws -> (
        any ChannelHandler
    )? {
        guard let (security, host) = tls else { return nil }
        return try security.makeHandler(host: host, expecting: expectation)
    }

    /// Call on the event loop.
    ///
    /// - Returns: the connection, and the name lookup that precedes it.
    func connect(
        _ bootstrap: ClientBootstrap, settings: RPCClientSettings, on eventLoop: any EventLoop
    ) -> (channel: EventLoopFuture<any Channel>, lookup: HostLookup?) {
        switch self {
        case .address(let host, let port, _):
            let lookup = HostLookup(
                host: host, port: port, timeout: settings.lookupTimeout, on: eventLoop)
            lookup.ifSlower(than: .milliseconds(250)) {
                for server in settings.fallbackServers {
                    HostLookup.prefetch(host: server.host, port: server.port)
                }
            }
            let bound = NIOLoopBound(
                bootstrap.channelOption(.tcpOption(.tcp_nodelay), value: 1), eventLoop: eventLoop)
            return (lookup.connect { bound.value }, lookup)
        case .socket(let path, _):
            return (bootstrap.connect(unixDomainSocketPath: path), nil)
        case .local(let open):
            do {
                return (bootstrap.withConnectedSocket(try open()), nil)
            } catch {
                return (eventLoop.makeFailedFuture(error), nil)
            }
        }
    }
}

/// Two sockets that are connected with each other.
enum SocketPair {
    static func make() throws -> (NIOBSDSocket.Handle, NIOBSDSocket.Handle) {
        var ends: [Int32] = [-1, -1]
        guard
            socketpair(
                AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0
        else { throw IOError(errnoCode: errno, reason: "socketpair") }
        return (ends[0], ends[1])
    }
}
