import Logging
import NIOCore
import PeerProtocol
import Primitives
import RPC
import Synchronization
import TransportSecurity

/// The connections over which members forward clients' calls to each other. They use the peer port, its TLS and its
/// hello, so a forwarded call can be trusted to name its client truthfully.
package final class ForwardingLinks: Sendable {
    private struct State {
        var server: RPCServer?
        var clients: [NodeID: (peer: PeerTransport.Peer, client: RPCClient)] = [:]
        var own: RPCClient?
        var isClosed = false
    }

    private let own: NodeID
    private let roster: PeerRoster
    private let security: ClientSecurity?
    private let hello: @Sendable (NodeID) -> PeerHello
    private let eventLoops: any EventLoopGroup
    private let logger: Logger
    private let state = Mutex(State())

    init(
        own: NodeID, roster: PeerRoster, security: ClientSecurity?, eventLoops: any EventLoopGroup,
        logger: Logger,
        hello: @escaping @Sendable (NodeID) -> PeerHello
    ) {
        self.own = own
        self.roster = roster
        self.security = security
        self.hello = hello
        self.eventLoops = eventLoops
        self.logger = logger
    }

    /// Until there is a server, other members' connections are closed, and their calls go elsewhere.
    package func serve(with server: RPCServer) {
        state.withLock {
            ($0.server, $0.own) = (server, server.makeLocalClient(settings: RPCClientSettings()))
        }
    }

    /// Call it on the channel's event loop.
    ///
    /// - Returns: false if the connection must be closed.
    func accept(_ channel: any Channel) -> Bool {
        (try? state.withLock { $0.server }?.adopt(channel)) != nil
    }

    /// It connects with its first call, to the member's first peer URL. nil if there is no such member.
    package func client(of node: NodeID) -> RPCClient? {
        guard node != own else { return state.withLock { $0.own } }
        guard let peer = roster.peer(node), let address = peer.addresses.first else { return nil }
        return state.withLock { state in
            guard !state.isClosed else { return nil }
            if let known = state.clients[node], known.peer == peer { return known.client }
            // A client that is dropped closes its connection.
            state.clients = state.clients.filter { roster.peer($0.key) != nil }
            var settings = RPCClientSettings()
            settings.preamble = { [hello] in PeerFrame.forwarding(hello(node)).encoded() }
            settings.expectation = MemberBinding.expectation(for: peer.addresses)
            // So that a call to a member that has vanished tries another within a client's patience.
            (settings.connectTimeout, settings.keepaliveInterval) = (.seconds(2), .seconds(3))
            let client = RPCClient(
                host: address.host, port: address.port, settings: settings,
                security: address.isSecure ? security : nil,
                group: eventLoops, logger: logger)
            state.clients[node] = (peer, client)
            return client
        }
    }

    package func close() async {
        let clients = state.withLock { state in
            defer { state = State(isClosed: true) }
            return state.clients.values.map(\.client) + [state.own].compactMap(\.self)
        }
        for client in clients { await client.close() }
    }
}
