import Logging
import MultiRaft
import NIOCore
import PeerProtocol
import Primitives
import RecordModel
import ResourceLimits
import Threading
import TransportSecurity
import WireProtocol

/// The incoming half: frames of one peer, after a hello that names this cluster and this node.
final class PeerInboundHandler: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    private let cluster: ClusterID
    private let own: PeerTransport.Own
    private let security: ServerSecurity?
    private let logger: Logger
    private let metrics: NodeMetrics
    private let receive: @Sendable (NodeMessages, NodeID) -> Void
    private let receiveLeases: @Sendable (LeaseTraffic, NodeID) -> Void
    private let receiveSnapshots: @Sendable (SnapshotMessage, NodeID) -> Void
    private let receiveIntegrity: @Sendable (Bytes, NodeID) -> Void
    private var buffer = ByteBuffer()
    private var peer: NodeID?
    /// From the peer's probe, which follows its hello.
    private var supported: ClusterLevel?
    /// The peer supports every level of this program, so its frames need no check of the cluster's level.
    private var supportsLatest = false
    /// The peer's votes keep this member's leader leases.
    private var keepsLeases = false
    /// A hello waits for DNS or the disk. Later frames wait in `buffer`.
    private var isWaiting = false
    /// Further bytes from the peer are discarded.
    private var isRefused = false
    /// The hello announced forwarded calls or a tunnel instead of frames.
    private var isForwarding = false
    private var tunnel: TunnelRequest?
    /// The connection runs through another member.
    private var isRelayed = false
    private var acknowledgements = DelayedAcknowledgements()

    init(
        cluster: ClusterID, own: PeerTransport.Own, security: ServerSecurity?, logger: Logger,
        metrics: NodeMetrics,
        receive: @escaping @Sendable (NodeMessages, NodeID) -> Void,
        receiveLeases: @escaping @Sendable (LeaseTraffic, NodeID) -> Void,
        receiveSnapshots: @escaping @Sendable (SnapshotMessage, NodeID) -> Void,
        receiveIntegrity: @escaping @Sendable (Bytes, NodeID) -> Void
    ) {
        self.cluster = cluster
        self.own = own
        self.security = security
        self.logger = logger
        self.metrics = metrics
        self.receive = receive
        self.receiveLeases = receiveLeases
        self.receiveSnapshots = receiveSnapshots
        self.receiveIntegrity = receiveIntegrity
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var incoming = unwrapInboundIn(data)
        metrics.peerReceivedBytes.add(incoming.readableBytes)
        if isRefused { return }
        if buffer.readableBytes == 0 {
            buffer = incoming
        } else {
            buffer.writeBuffer(&incoming)
        }
        // An unauthenticated peer must not fill the memory while its hello waits.
        if isWaiting, buffer.readableBytes > PeerFrame.headerBytes + PeerFrame.bodyBytesMax {
            return refuse(context, "too many bytes before its hello was accepted")
        }
        takeFrames(context)
    }

    private func takeFrames(_ context: ChannelHandlerContext) {
        while !isWaiting, !isRefused, !isForwarding, let (kind, body) = nextFrame(context) {
            do throws(DecodingFailure) {
                try handle(PeerFrame(kind: kind, body: body[...]), context)
            } catch {
                refuse(context, unreadable(error))
                return
            }
        }
        if isForwarding { return handOver(context) }
        // The TLS handler reuses its buffer, and copies all 16 KiB of it while this one shares the storage.
        if buffer.readableBytes == 0 { buffer = ByteBuffer() } else { buffer.discardReadBytes() }
    }

    /// Leaves the connection to the forwarding server or the relay, once the hello has been accepted.
    private func handOver(_ context: ChannelHandlerContext) {
        guard let peer, !isRefused else { return }
        let isTaken =
            tunnel.map { own.links.relay.accept(context.channel, $0) }
            ?? own.forwarded(context.channel, peer)
        guard isTaken else { return context.close(promise: nil) }
        let rest = buffer
        if rest.readableBytes > 0 { context.fireChannelRead(NIOAny(rest)) }
        context.pipeline.syncOperations.removeHandler(context: context, promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        // A tunnel also closes when the direct link works again.
        if let peer, !isForwarding, !isRelayed { own.levels.offered(nil, by: peer) }
        context.fireChannelInactive()
    }

    private func unreadable(_ error: DecodingFailure) -> String {
        switch error {
        case .unsupportedVersion(let version):
            "it uses peer protocol version \(version), and this member supports "
                + "\(PeerFrame.versions.lowerBound) to \(PeerFrame.versions.upperBound); run a "
                + "release of spined that supports the cluster's level"
        default: "cannot decode a frame: \(error)"
        }
    }

    private func nextFrame(_ context: ChannelHandlerContext) -> (UInt8, Bytes)? {
        let at = buffer.readerIndex
        guard buffer.readableBytes >= PeerFrame.headerBytes,
            let length: UInt32 = buffer.getInteger(at: at, endianness: .little),
            let checksum: UInt32 = buffer.getInteger(at: at + 4, endianness: .little),
            let kind: UInt8 = buffer.getInteger(at: at + 8)
        else { return nil }
        // Before the hello nobody may make this node hold more than a hello.
        let limit = peer == nil ? 64 : PeerFrame.bodyBytesMax
        guard Int(length) <= limit else {
            // No hello's length starts with three capital letters, and every HTTP method does.
            if peer == nil,
                buffer.readableBytesView.prefix(3).allSatisfy({ (0x41...0x5A).contains($0) })
            {
                refuseHTTP(context)
                return nil
            }
            refuse(
                context,
                "a frame of \(length) bytes exceeds the limit; check that the sender is a member with the same TLS settings"
            )
            return nil
        }
        guard buffer.readableBytes >= PeerFrame.headerBytes + Int(length) else { return nil }
        let valid = buffer.withUnsafeReadableBytes { raw in
            CRC32C.checksum(
                UnsafeRawBufferPointer(rebasing: raw[8..<PeerFrame.headerBytes + Int(length)]))
                == checksum
        }
        guard valid else {
            refuse(context, "a frame does not match its checksum")
            return nil
        }
        buffer.moveReaderIndex(forwardBy: PeerFrame.headerBytes)
        guard let body = buffer.readBytes(length: Int(length)) else {
            preconditionFailure("frame body of \(length) bytes is not there")
        }
        return (kind, body)
    }

    private func handle(_ frame: PeerFrame, _ context: ChannelHandlerContext) {
        if case .hello(let hello) = frame { return greet(hello, context) }
        if case .forwarding(let hello) = frame, peer == nil {
            isForwarding = true
            return greet(hello, context)
        }
        if case .tunnel(let request) = frame, peer == nil {
            (isForwarding, tunnel) = (true, request)
            return greet(request.hello, context)
        }
        if case .relayed(let hello) = frame, peer == nil {
            isRelayed = true
            return greet(hello, context)
        }
        if case .membership(.rosterWanted) = frame {
            guard let roster = own.answer() else {
                return refuse(
                    context, "it requested the member list before this member had loaded it")
            }
            return say(.roster(roster), context)
        }
        guard let peer else { return refuse(context, "it sent a frame before its hello") }
        if case .probe(let probe) = frame {
            supported = probe.supported
            supportsLatest = probe.supported >= .latest
        }
        if !supportsLatest {
            guard let level = supported, level >= .oldest else {
                return refuseOutdated(peer, context)
            }
            guard level >= own.levels.committed else {
                return refuse(
                    context,
                    "member \(peer) supports cluster level \(level), and the cluster is at level "
                        + "\(own.levels.committed): upgrade that member")
            }
        }
        switch frame {
        case .hello, .forwarding, .tunnel, .relayed: break
        case .probe(let probe):
            own.links.receivedProbe(from: peer, isRelayed: isRelayed)
            own.probed(probe, peer)
        case .links(let report): own.links.received(report, from: peer)
        case .batch(var batch):
            // Its groups are told by Raft that they have been left, unless they were away meanwhile.
            if own.roster.hasRemoved(peer) {
                return refuse(context, "member \(peer) has been removed", telling: .removed)
            }
            batch.keepsLeases = keepsLeases
            receive(batch, peer)
            if acknowledgements.receivedBatch(at: monotonicNanoseconds()) {
                do {
                    try context.channel.syncOptions?.setOption(
                        DelayedAcknowledgements.tcpQuickAck, value: 0)
                } catch {
                    logger.debug("failed to clear TCP_QUICKACK: \(ErrorText.describe(error))")
                }
            }
        case .leases(let traffic): receiveLeases(traffic, peer)
        case .snapshot(let message): receiveSnapshots(message, peer)
        case .integrity(let message): receiveIntegrity(message, peer)
        case .membership(let traffic): own.membership(traffic, peer)
        }
    }

    /// The last word on this connection. It is closed for writing at once, and for reading a little
    /// later: closing over unread bytes would take back what was written (RFC 1122, 4.2.2.13).
    private func say(_ traffic: MembershipTraffic, _ context: ChannelHandlerContext) {
        close(after: PeerFrame.membership(traffic).encoded(), context)
    }

    private func refuseHTTP(_ context: ChannelHandlerContext) {
        warn(context, "it sent an HTTP request; clients must use the client port")
        let body =
            "this is the peer port, which only members use; send requests to a URL of --advertise-client-urls\n"
        let head = "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n"
        close(
            after: Bytes("\(head)content-length: \(body.utf8.count)\r\n\r\n\(body)".utf8), context)
    }

    private func close(after bytes: Bytes, _ context: ChannelHandlerContext) {
        isRefused = true
        buffer.clear()
        context.writeAndFlush(wrapOutboundOut(ByteBuffer(bytes: bytes)), promise: nil)
        context.close(mode: .output, promise: nil)
        let channel = context.channel
        context.eventLoop.scheduleTask(in: .seconds(1)) { channel.close(promise: nil) }
    }

    private func refuse(
        _ context: ChannelHandlerContext, _ what: String, telling refusal: PeerRefusal
    ) {
        warn(context, what)
        say(.refused(refusal), context)
    }

    private func greet(_ hello: PeerHello, _ context: ChannelHandlerContext) {
        guard hello.cluster == cluster, hello.to == own.id else {
            refuse(
                context,
                "a hello from member \(hello.from) of cluster \(hello.cluster) to \(hello.to); "
                    + "this is member \(own.id) of cluster \(cluster)")
            return
        }
        // No probe follows these hellos.
        if isForwarding, hello.level < .oldest { return refuseOutdated(hello.from, context) }
        authenticate(hello, context)
    }

    /// Checks that the certificate belongs to the member that the hello names, before the hello has
    /// any effect. A sender that is not in the roster has no URLs to check, and `admit` refuses it.
    private func authenticate(_ hello: PeerHello, _ context: ChannelHandlerContext) {
        guard let security, security.verifiesClients,
            let member = own.roster.current.membership.member(hello.from)
        else { return admit(hello, context, isAuthentic: security?.verifiesClients != true) }
        let urls = PeerTransport.Peer(member)?.addresses ?? []
        let names = security.clientNames(on: context.channel) ?? CertificateNames()
        func conclude(isValid: Bool) {
            if isValid { return admit(hello, context, isAuthentic: true) }
            // The member may have moved to another URL while this node was down.
            own.stranger(hello.from)
            refuse(
                context, "a hello from member \(hello.from): \(MemberBinding.refusal(names, urls))")
        }
        switch MemberBinding.verdict(on: names, for: urls) {
        case .valid: conclude(isValid: true)
        case .invalid: conclude(isValid: false)
        case .dependsOnAddresses(let hosts):
            isWaiting = true
            MemberBinding.resolve(hosts, toAddressIn: names, on: context.eventLoop)
                .assumeIsolated().whenSuccess { [self] isValid in
                    isWaiting = false
                    guard context.channel.isActive else { return }
                    conclude(isValid: isValid)
                    takeFrames(context)
                }
        }
    }

    /// - Parameter isAuthentic: the certificate belongs to the sender, or none is required.
    private func admit(_ hello: PeerHello, _ context: ChannelHandlerContext, isAuthentic: Bool) {
        // First: a member that lost its disk may know none of those that are members now.
        guard hello.toDirectory == 0 || hello.toDirectory == own.directory else {
            refuse(
                context,
                "member \(hello.from) has recorded a different data directory for this member")
            own.forgotten()
            return
        }
        switch own.roster.standing(of: hello.from) {
        case .member where isAuthentic: break
        case .removed:
            return refuse(
                context, "member \(hello.from) has been removed from the cluster", telling: .removed
            )
        // `.member`: the roster gained it after `authenticate` looked. It dials again.
        case .unknown, .member:
            own.stranger(hello.from)
            return refuse(
                context, "member \(hello.from) is not in this member's member list yet",
                telling: .unknown)
        }
        ConnectionLimiter.handshakeCompleted(on: context.channel)
        keepsLeases = hello.promise >= own.promise
        if !keepsLeases {
            logger.warning(
                """
                a peer's timing settings do not support leader leases, so reads contact a \
                quorum; give all members the same election timeout and lease flags
                """,
                metadata: ["peer": "\(hello.from)"])
        }
        switch own.directories.check(hello.fromDirectory, of: hello.from) {
        case .known: peer = hello.from
        case .other: refuseForgetful(hello.from, context)
        case .new: remember(hello, context)
        }
    }

    /// The first time that a member is heard, its directory is made durable before anything else that
    /// it says is taken: on a thread that may wait for the disk.
    private func remember(_ hello: PeerHello, _ context: ChannelHandlerContext) {
        isWaiting = true
        let promise = context.eventLoop.makePromise(of: Bool.self)
        promise.futureResult.assumeIsolated().whenComplete { [self] result in
            isWaiting = false
            switch result {
            case .success(true):
                peer = hello.from
                takeFrames(context)
            case .success(false): refuseForgetful(hello.from, context)
            case .failure(let error):
                refuse(context, "failed to persist the peer's directory ID: \(error)")
            }
        }
        let directories = own.directories
        _ = DedicatedThread(name: "spine-remember") {
            promise.completeWith(
                Result { try directories.remember(hello.fromDirectory, of: hello.from) })
        }
    }

    private func refuseOutdated(_ member: NodeID, _ context: ChannelHandlerContext) {
        refuse(
            context,
            "member \(member) runs a release before 0.5.0, which cannot run beside this one; "
                + "stop all members, then start this release on each")
    }

    private func refuseForgetful(_ member: NodeID, _ context: ChannelHandlerContext) {
        refuse(
            context,
            "member \(member) has a different data directory than before, so it has lost its "
                + "votes and log; replace it with spinectl member replace", telling: .otherDirectory
        )
    }

    private func warn(_ context: ChannelHandlerContext, _ what: String) {
        logger.warning(
            "peer connection refused: \(what)",
            metadata: ["remote": "\(context.remoteAddress?.description ?? "unknown")"])
    }

    private func refuse(_ context: ChannelHandlerContext, _ what: String) {
        warn(context, what)
        isRefused = true
        buffer.clear()
        context.close(promise: nil)
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if HandshakeFailure.describe(error) != nil {
            logger.warning(
                "peer connection refused by TLS: \(ErrorText.describe(error))",
                metadata: ["remote": "\(context.remoteAddress?.description ?? "unknown")"])
        }
        context.close(promise: nil)
    }
}
