import Logging
import NIOCore
import PeerProtocol
import Primitives
import RPC
import ResourceLimits
import Synchronization
import TransportSecurity

/// The connections over which members forward clients' calls to each other. They use the peer port, its TLS and its
/// hello, so a forwarded call can be trusted to name its client truthfully.
package final class ForwardingLinks: Sendable {
    /// Of one connection. Further calls wait.
    package static let callsMax = 65_536

    private struct Link: Hashable {
        var node: NodeID
        var isLasting: Bool
        /// nil for the direct link. A client outlives a change of route, so that its calls can finish.
        var relay: PeerTransport.Peer?
    }

    private struct State {
        var server: RPCServer?
        var clients: [Link: (peer: PeerTransport.Peer, client: RPCClient)] = [:]
        /// By `isLasting`.
        var own: [Bool: RPCClient] = [:]
        var isClosed = false
    }

    private let own: NodeID
    private let roster: PeerRoster
    private let health: PeerHealth
    private let transport: PeerTransport
    private let electionTimeout: Duration
    private let security: ClientSecurity?
    private let hello: @Sendable (NodeID) -> PeerHello
    private let eventLoops: any EventLoopGroup
    private let memory: MemoryBudget
    private let logger: Logger
    private let state = Mutex(State())

    init(
        own: NodeID, roster: PeerRoster, health: PeerHealth, transport: PeerTransport,
        electionTimeout: Duration,
        security: ClientSecurity?, eventLoops: any EventLoopGroup,
        memory: MemoryBudget, logger: Logger,
        hello: @escaping @Sendable (NodeID) -> PeerHello
    ) {
        self.own = own
        self.roster = roster
        self.health = health
        self.transport = transport
        self.electionTimeout = electionTimeout
        self.security = security
        self.hello = hello
        self.eventLoops = eventLoops
        self.memory = memory
        self.logger = logger
    }

    /// Until there is a server, other members' connections are closed, and their calls go elsewhere.
    package func serve(with server: RPCServer) {
        var settings = RPCClientSettings()
        (settings.concurrentCallsMax, settings.memory) = (Self.callsMax, memory)
        let own = [
            false: server.makeLocalClient(settings: settings),
            true: server.makeLocalClient(settings: settings),
        ]
        state.withLock { ($0.server, $0.own) = (server, own) }
    }

    /// Call it on the channel's event loop. The connection is closed within a second of the member's removal.
    ///
    /// - Returns: false if the connection must be closed now.
    func accept(_ channel: any Channel, from member: NodeID) -> Bool {
        guard (try? state.withLock { $0.server }?.adopt(channel)) != nil else { return false }
        let check = channel.eventLoop.scheduleRepeatedTask(
            initialDelay: .seconds(1), delay: .seconds(1)
        ) { [roster] _ in
            if roster.peer(member) == nil { channel.close(promise: nil) }
        }
        channel.closeFuture.whenComplete { _ in check.cancel() }
        return true
    }

    /// It connects with its first call, to the member's first peer URL, and through a relay if the link is cut.
    /// nil if there is no such member.
    ///
    /// - Parameter isLasting: for streams and waits, which have a connection of their own so that they cannot use up
    ///   the streams of short calls.
    package func client(of node: NodeID, isLasting: Bool) -> RPCClient? {
        guard node != own else { return state.withLock { $0.own[isLasting] } }
        let tunnel = transport.tunnel(to: node)
        guard let peer = roster.peer(node), let address = (tunnel?.relay ?? peer).addresses.first
        else { return nil }
        let link = Link(node: node, isLasting: isLasting, relay: tunnel?.relay)
        return state.withLock { state in
            guard !state.isClosed else { return nil }
            if let known = state.clients[link], known.peer == peer { return known.client }
            // A client that is dropped closes its connection.
            state.clients = state.clients.filter { roster.peer($0.key.node) != nil }
            var settings = RPCClientSettings()
            (settings.concurrentCallsMax, settings.memory) = (Self.callsMax, memory)
            settings.preamble = { [hello] in PeerFrame.forwarding(hello(node)).encoded() }
            settings.expectation = MemberBinding.expectation(for: (link.relay ?? peer).addresses)
            if let tunnel {
                settings.tunnel = { [security] in
                    try tunnel.addHandlers(to: $0, target: peer, address: 0, security: security)
                }
            }
            // So that a call to a member that has vanished tries another within a client's patience.
            (settings.connectTimeout, settings.keepaliveInterval) = (.seconds(2), .seconds(3))
            settings.failureDetector = FailureDetector(quiet: electionTimeout / 4) {
                [health, transport] in
                health.isSuspected(node) || transport.tunnel(to: node)?.relay != link.relay
            }
            let client = RPCClient(
                host: address.host, port: address.port, settings: settings,
                security: address.isSecure ? security : nil,
                group: eventLoops, logger: logger)
            state.clients[link] = (peer, client)
            return client
        }
    }

    package func close() async {
        let clients = state.withLock { state in
            defer { state = State(isClosed: true) }
            return state.clients.values.map(\.client) + state.own.values
        }
        for client in clients { await client.close() }
    }
}
