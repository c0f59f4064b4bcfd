import Consensus
import Logging
import MultiRaft
import NIOCore
import NIOPosix
import PeerProtocol
import Primitives
import ResourceLimits
import Synchronization
import TransportSecurity
import WireProtocol

/// Frames to and from the other members. To each there are three connections: one for what carries
/// entries or commands, which may take a second on a narrow line; one for heartbeats, votes and
/// answers, which must not wait behind it or a busy leader loses its followers; and one for parts of
/// group snapshots, which may take minutes together. Raft bears them overtaking each other. A frame that
/// cannot be sent is dropped and counted: Raft asks again, and forwarded proposals are told so.
final class PeerTransport: Sendable {
    /// Bytes that may wait for one peer to read. Beyond it frames to that peer are dropped, so a
    /// stalled peer costs bounded memory.
    static let outboundBytesMax = 96 << 20

    /// Who this node is to its peers.
    struct Own: Sendable {
        var id: NodeID
        var incarnation: UInt64
        var directory: UInt64
        var directories: MemberDirectories
        /// `RaftSettings.promiseNanoseconds`.
        var promise: UInt64
        /// Called when a peer knows this member by another directory.
        var forgotten: @Sendable () -> Void
        var roster: PeerRoster
        /// What a member says about membership; called on an event loop, must not block.
        var membership: @Sendable (MembershipTraffic, NodeID) -> Void
        /// Called when a member of which this node has not heard greets it.
        var stranger: @Sendable (NodeID) -> Void
        /// What is told to whoever asks who belongs to the cluster; nil: nothing yet.
        var answer: @Sendable () -> ClusterRoster?
        var levels: LevelTracker
        var links: LinkMonitor
        /// Makes the probe that opens a connection.
        var probe: @Sendable () -> PeerProbe?
        /// Called on an event loop for each probe; must not block.
        var probed: @Sendable (PeerProbe, NodeID) -> Void
        /// Takes over a connection with forwarded calls, on its event loop; false if it cannot.
        var forwarded: @Sendable (any Channel, NodeID) -> Bool = { _, _ in false }

        func hello(to peer: NodeID, in cluster: ClusterID) -> PeerHello {
            PeerHello(
                cluster: cluster, from: id, to: peer, fromDirectory: directory,
                toDirectory: directories.directory(of: peer) ?? 0, promise: promise,
                level: levels.committed)
        }
    }

    struct Peer: Hashable, Sendable {
        var id: NodeID
        var addresses: [HostPort]
    }

    fileprivate final class Links: Sendable {
        let peer: Peer
        let bulk: PeerLink
        let urgent: PeerLink
        let snapshots: PeerLink
        /// nil for the direct links.
        let relay: Peer?

        init(peer: Peer, relay: Peer?, makeLink: () -> PeerLink) {
            self.peer = peer
            self.relay = relay
            bulk = makeLink()
            urgent = makeLink()
            snapshots = makeLink()
        }

        var all: [PeerLink] { [urgent, bulk, snapshots] }
    }
    private struct Dialled: Sendable {
        var links: [NodeID: Links] = [:]
        /// To the peers whose direct links are down. Those go on dialling, and carry probes.
        var tunnels: [NodeID: Links] = [:]
        var isDialling = false
        var isClosed = false

        /// The links that carry a peer's traffic.
        func route(to node: NodeID) -> Links? {
            if !tunnels.isEmpty, let tunnel = tunnels[node], tunnel.urgent.isConnected {
                return tunnel
            }
            return links[node]
        }
    }
    /// How long a tunnel that is no longer used may deliver the frames that it has taken.
    private static let tunnelLinger: TimeAmount = .seconds(2)
    private let dialled = Mutex(Dialled())
    private let own: Own
    private let cluster: ClusterID
    private let security: PeerSecurity?
    /// Why a peer with these URLs must not be dialled. A member with other flags may have added it.
    private let objection: @Sendable ([HostPort]) -> String?
    private let group: any EventLoopGroup
    private let logger: Logger
    private let receive: @Sendable (NodeMessages, NodeID) -> Bool
    private let receiveLeases: @Sendable (LeaseTraffic, NodeID) -> Void
    private let receiveSnapshots: @Sendable (SnapshotMessage, NodeID) -> Void
    private let receiveIntegrity: @Sendable (Bytes, NodeID) -> Void
    private let listeners = Mutex<[any Channel]>([])
    /// Connections that peers dialled: closed with the transport, so that they notice.
    private let accepted = Mutex<[ObjectIdentifier: any Channel]>([:])
    private let metrics: NodeMetrics
    private let silence: Duration

    /// - Parameters:
    ///   - silence: how long bytes may go unacknowledged before a connection is given up and dialled
    ///     again: a healed network must not wait for TCP's own patience, which is minutes.
    ///   - receive: called on an event loop for each batch, or part of one; must not block. False: the
    ///     node has no room for it.
    ///   - receiveLeases: the same for questions about leases; what there is no room for is lost.
    ///   - receiveSnapshots: the same for group snapshots.
    ///   - receiveIntegrity: the same for what replicas compare.
    init(
        own: Own, cluster: ClusterID, peers: [Peer], security: PeerSecurity? = nil,
        objection: @escaping @Sendable ([HostPort]) -> String? = { _ in nil },
        group: any EventLoopGroup, logger: Logger, metrics: NodeMetrics, silence: Duration,
        receive: @escaping @Sendable (NodeMessages, NodeID) -> Bool,
        receiveLeases: @escaping @Sendable (LeaseTraffic, NodeID) -> Void,
        receiveSnapshots: @escaping @Sendable (SnapshotMessage, NodeID) -> Void,
        receiveIntegrity: @escaping @Sendable (Bytes, NodeID) -> Void
    ) {
        self.own = own
        self.cluster = cluster
        self.security = security
        self.objection = objection
        self.group = group
        self.logger = logger
        self.metrics = metrics
        self.receive = receive
        self.receiveLeases = receiveLeases
        self.receiveSnapshots = receiveSnapshots
        self.receiveIntegrity = receiveIntegrity
        self.silence = silence
        update(peers)
    }

    /// These are the other members now: links to those that have gone are closed, and one that is
    /// found elsewhere is dialled there.
    func update(_ peers: [Peer]) {
        var closed: [Links] = []
        var opened: [Links] = []
        dialled.withLock { state in
            guard !state.isClosed else { return }
            for (id, links) in state.links where !peers.contains(links.peer) {
                state.links[id] = nil
                closed.append(links)
            }
            for peer in peers where peer.id != own.id && state.links[peer.id] == nil {
                if let reason = objection(peer.addresses) {
                    logger.error(
                        "a peer is not dialled: \(reason)", metadata: ["peer": "\(peer.id)"])
                    continue
                }
                let links = makeLinks(peer)
                state.links[peer.id] = links
                if state.isDialling { opened.append(links) }
            }
        }
        for links in closed { links.close() }
        for links in opened { links.connect() }
    }

    /// Keeps a tunnel to each of these peers, through the given member, and none to any other.
    func route(through relays: [NodeID: NodeID]) {
        var closed: [Links] = []
        var opened: [Links] = []
        dialled.withLock { state in
            guard !state.isClosed else { return }
            for (id, tunnel) in state.tunnels
            where tunnel.peer != state.links[id]?.peer
                || tunnel.relay != relays[id].flatMap({ state.links[$0]?.peer })
            {
                state.tunnels[id] = nil
                closed.append(tunnel)
            }
            for (id, via) in relays where state.tunnels[id] == nil {
                guard let peer = state.links[id]?.peer, let relay = state.links[via]?.peer else {
                    continue
                }
                let tunnel = makeLinks(peer, through: relay)
                state.tunnels[id] = tunnel
                opened.append(tunnel)
            }
        }
        for tunnel in closed {
            // The task fails, and so completes too, when the loop shuts down.
            group.next().scheduleTask(in: Self.tunnelLinger) {}.futureResult
                .whenComplete { _ in tunnel.close() }
        }
        for tunnel in opened { tunnel.connect() }
    }

    /// The way that a peer's traffic takes now; nil for the direct link.
    func tunnel(to node: NodeID) -> Tunnel? {
        dialled.withLock { $0.tunnels.isEmpty ? nil : $0.route(to: node)?.relay }.map(makeTunnel)
    }

    private func makeTunnel(through relay: Peer) -> Tunnel {
        Tunnel(relay: relay) { [own, cluster] in own.hello(to: relay.id, in: cluster) }
    }

    private func makeLinks(_ peer: Peer, through relay: Peer? = nil) -> Links {
        let tunnel = relay.map(makeTunnel)
        return Links(peer: peer, relay: relay) { makeLink(peer, tunnel) }
    }

    private func makeLink(_ peer: Peer, _ tunnel: Tunnel?) -> PeerLink {
        PeerLink(
            peer: peer, tunnel: tunnel,
            hello: { [own, cluster] in own.hello(to: peer.id, in: cluster) }, probe: own.probe,
            told: { [own] traffic in own.membership(traffic, peer.id) },
            security: security?.client, loop: group.next(), logger: logger, metrics: metrics,
            silence: silence)
    }

    func listen(on addresses: [HostPort], limits: ProcessLimits) async throws(ConfigurationError) {
        for address in addresses {
            let limiter = limits.makeLimiter(.peer, logger: logger)
            let bootstrap = ServerBootstrap(group: group)
                .serverChannelOption(.backlog, value: 1024)
                .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
                .serverChannelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try limiter.attach(toListener: channel)
                    }
                }
                .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
                // The default shrinks to the size of a heartbeat, and then needs several reads for an entry.
                .childChannelOption(
                    ChannelOptions.recvAllocator,
                    value: AdaptiveRecvByteBufferAllocator(
                        minimum: 16 << 10, initial: 16 << 10, maximum: 64 << 10)
                )
                .childChannelInitializer { [self] channel in
                    accepted.withLock { $0[ObjectIdentifier(channel)] = channel }
                    channel.closeFuture.whenComplete { _ in
                        _ = self.accepted.withLock {
                            $0.removeValue(forKey: ObjectIdentifier(channel))
                        }
                    }
                    return channel.eventLoop.makeCompletedFuture { [self] in
                        try limiter.admit(channel)
                        if address.isSecure, let security {
                            try channel.pipeline.syncOperations.addHandler(
                                security.server.makeHandler())
                        }
                        try channel.pipeline.syncOperations.addHandler(
                            PeerInboundHandler(
                                cluster: cluster, own: own,
                                security: address.isSecure ? security?.server : nil, logger: logger,
                                metrics: metrics, receive: take,
                                receiveLeases: receiveLeases,
                                receiveSnapshots: receiveSnapshots,
                                receiveIntegrity: receiveIntegrity))
                    }
                }
            do {
                let channel = try await bootstrap.bind(host: address.host, port: address.port).get()
                listeners.withLock { $0.append(channel) }
            } catch {
                throw ConfigurationError(
                    "--listen-peer-urls: cannot listen on \(address): \(ErrorText.describe(error)); "
                        + "is another process using the port?")
            }
        }
    }

    func dial() {
        let links = dialled.withLock { state in
            state.isDialling = true
            return Array(state.links.values)
        }
        for link in links { link.connect() }
    }

    /// Commands for which there is no room go back to their origin, whose clients wait for them;
    /// Raft's own messages may be lost.
    private func take(_ batch: NodeMessages, from node: NodeID) {
        if receive(batch, node) { return }
        metrics.peerFramesDropped.add(1)
        guard !batch.forwards.isEmpty else { return }
        var refusal = NodeMessages(incarnation: own.incarnation)
        refusal.refusals = batch.forwards.map { ForwardRefused($0, .overloaded) }
        _ = send([NodeBatch(to: node, messages: refusal)])
    }

    /// - Returns: the parts that were certainly not handed to the network.
    func send(_ batches: [NodeBatch]) -> [NodeBatch] {
        var undelivered: [NodeBatch] = []
        var used: [PeerLink] = []
        func enqueue(_ part: NodeMessages, on link: PeerLink, to node: NodeID) {
            if link.enqueue(.batch(part)) {
                used.append(link)
            } else {
                undelivered.append(NodeBatch(to: node, messages: part))
            }
        }
        for batch in batches {
            guard let links = dialled.withLock({ $0.route(to: batch.to) }) else {
                undelivered.append(batch)
                continue
            }
            let (urgent, bulk) = batch.messages.parts()
            if let urgent { enqueue(urgent, on: links.urgent, to: batch.to) }
            for part in bulk { enqueue(part, on: links.bulk, to: batch.to) }
        }
        PeerLink.flush(used)
        return undelivered
    }

    /// May be lost: whoever asks asks again.
    func send(_ traffic: LeaseTraffic, to node: NodeID) {
        _ = dialled.withLock { $0.route(to: node) }?.urgent.send(.leases(traffic))
    }

    /// May be lost, too.
    func send(_ traffic: MembershipTraffic, to node: NodeID) {
        _ = dialled.withLock { $0.route(to: node) }?.urgent.send(.membership(traffic))
    }

    /// May be lost: probes are repeated.
    func send(_ probe: PeerProbe, to node: NodeID) { sendOnEachRoute(.probe(probe), to: node) }

    /// May be lost, and is repeated too.
    func send(_ report: LinkReport, to node: NodeID) { sendOnEachRoute(.links(report), to: node) }

    private func sendOnEachRoute(_ frame: PeerFrame, to node: NodeID) {
        let (direct, tunnel) = dialled.withLock {
            ($0.links[node]?.urgent, $0.tunnels[node]?.urgent)
        }
        if let direct, direct.isConnected { _ = direct.send(frame) }
        if let tunnel, tunnel.isConnected { _ = tunnel.send(frame) }
    }

    /// May be lost: whoever fetches asks again.
    func send(_ message: SnapshotMessage, to node: NodeID) {
        _ = dialled.withLock { $0.route(to: node) }?.snapshots.send(.snapshot(message))
    }

    /// Bytes that wait for a peer to read, of the connection with the most of them.
    var bytesWaitingMost: Int {
        dialled.withLock { Array($0.links.values) + $0.tunnels.values }
            .flatMap(\.all).map(\.bytesWaiting).max() ?? 0
    }

    func reaches(_ node: NodeID) -> Bool {
        dialled.withLock { $0.route(to: node) }?.snapshots.isConnected ?? false
    }

    /// May be lost: whoever compares does so again.
    func send(integrity message: Bytes, to node: NodeID) {
        _ = dialled.withLock { $0.route(to: node) }?.snapshots.send(.integrity(message))
    }

    func close() async {
        let listeners = listeners.withLock { listeners in
            defer { listeners = [] }
            return listeners
        }
        for listener in listeners { try? await listener.close().get() }
        let links = dialled.withLock { state in
            state.isClosed = true
            return Array(state.links.values) + state.tunnels.values
        }
        for link in links { link.close() }
        for channel in accepted.withLock({ Array($0.values) }) { channel.close(promise: nil) }
    }
}

extension PeerTransport.Links {
    fileprivate func connect() { for link in all { link.connect() } }

    fileprivate func close() { for link in all { link.close() } }
}
