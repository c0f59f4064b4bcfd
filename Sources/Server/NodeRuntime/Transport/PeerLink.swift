import Logging
import NIOCore
import NIOPosix
import PeerProtocol
import Primitives
import RPC
import Synchronization
import Threading
import TransportSecurity
import WireProtocol

/// The outgoing half to one peer: dials, says hello, and dials again when the connection ends.
final class PeerLink: Sendable {
    struct State {
        var channel: (any Channel)?
        var isConnecting = false
        var isClosed = false
        var failures = 0
        var hasReportedLookup = false
        /// Nanoseconds of CLOCK_MONOTONIC.
        var connectedAt: UInt64 = 0
        /// Frames that the event loop has yet to write, in the order in which they were sent.
        var queued = ByteBuffer()
        /// The bytes of `queued`, and the written bytes for which a promise is outstanding.
        var pendingBytes = 0
        /// The bytes written since the last write with a promise.
        var untrackedBytes = 0

        mutating func append(_ frame: Bytes) {
            if queued.readableBytes == 0 { queued.clear() }
            queued.writeBytes(frame)
            pendingBytes += frame.count
        }

        /// Takes the queued frames. Their storage is used again if the channel has released it by the next frame.
        ///
        /// - Returns: also the bytes that stay pending until the frames are sent, or 0 if they need no promise.
        mutating func takeQueued() -> (frames: ByteBuffer, trackedBytes: Int) {
            let frames: ByteBuffer = queued
            let bytes: Int = frames.readableBytes
            queued.moveReaderIndex(forwardBy: bytes)
            if queued.capacity > PeerLink.keptBytesMax { queued = ByteBuffer() }
            untrackedBytes += bytes
            let tracked: Int = untrackedBytes > PeerLink.untrackedBytesMax ? untrackedBytes : 0
            untrackedBytes -= tracked
            pendingBytes += tracked - bytes
            return (frames, tracked)
        }
    }
    /// A promise costs more than encrypting a small frame, so a write has one only after this many bytes. Writes
    /// complete in order, so it stands for the earlier ones. `bytesWaiting` is wrong by at most this number.
    static let untrackedBytesMax: Int = 32 << 10
    /// A larger buffer is not kept for the next frames.
    static let keptBytesMax: Int = 16 << 10
    /// A connection that ends sooner counts as a failure: a peer that refuses the hello is not
    /// dialled without a pause.
    private static let settledAfterNanoseconds: UInt64 = 2_000_000_000
    /// After this the peer's next address is tried. A lookup that is still running serves the retry.
    private static let lookupTimeout: Duration = .seconds(30)
    /// TCP_USER_TIMEOUT of tcp(7), which the C library's module does not name.
    private static let tcpUserTimeout = ChannelOptions.Types.SocketOption(
        level: .tcp, name: .init(rawValue: 18))
    private let state = Mutex(State())
    private let peer: PeerTransport.Peer
    /// nil for a direct link.
    private let tunnel: Tunnel?
    private let hello: @Sendable () -> PeerHello
    /// Follows the hello in the same write: the peer learns this member's level before anything else.
    private let probe: @Sendable () -> PeerProbe?
    private let security: ClientSecurity?
    /// Why the peer hangs up, in its own words.
    private let told: @Sendable (MembershipTraffic) -> Void
    private let loop: any EventLoop
    private let logger: Logger
    private let metrics: NodeMetrics
    private let silence: Duration

    init(
        peer: PeerTransport.Peer, tunnel: Tunnel? = nil, hello: @escaping @Sendable () -> PeerHello,
        probe: @escaping @Sendable () -> PeerProbe? = { nil },
        told: @escaping @Sendable (MembershipTraffic) -> Void, security: ClientSecurity?,
        loop: any EventLoop, logger: Logger, metrics: NodeMetrics, silence: Duration
    ) {
        self.silence = silence
        self.tunnel = tunnel
        self.peer = peer
        self.hello = hello
        self.probe = probe
        self.security = security
        self.told = told
        self.loop = loop
        self.logger = logger
        self.metrics = metrics
    }

    func connect() {
        let attempt: Int? = state.withLock { state in
            guard !state.isClosed, !state.isConnecting, state.channel == nil else { return nil }
            state.isConnecting = true
            return state.failures
        }
        guard let attempt else { return }
        let dialled = (tunnel?.relay ?? peer).addresses
        let address = dialled[attempt % dialled.count]
        HostLookup(host: address.host, port: address.port, timeout: Self.lookupTimeout, on: loop)
            .connect { [self] in bootstrap(for: address, attempt: attempt) }
            .whenComplete { [self] result in
                switch result {
                case .success(let channel):
                    if tunnel == nil { connected(channel) } else { awaitTunnel(channel) }
                case .failure(let error):
                    if case PeerLinkError.needsSecurity = error {
                        logger.error(
                            "a peer's URL is https://, so this member needs --peer-cert-file and --peer-key-file",
                            metadata: ["peer": "\(peer.id)", "address": "\(address)"])
                    }
                    if let error = error as? HostLookupError { report(error) }
                    disconnected()
                }
            }
    }

    /// The socket options of every connection to a peer port.
    static func bootstrap(on loop: any EventLoop, silence: Duration) -> ClientBootstrap {
        ClientBootstrap(group: loop)
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(
                Self.tcpUserTimeout, value: Int(clamping: silence.nanoseconds / 1_000_000)
            )
            .connectTimeout(.seconds(1))
    }

    private func bootstrap(for address: HostPort, attempt: Int) -> ClientBootstrap {
        let dialled = (tunnel?.relay ?? peer).addresses
        return Self.bootstrap(on: loop, silence: silence)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture { [self] in
                    if address.isSecure {
                        guard let security else { throw PeerLinkError.needsSecurity }
                        try channel.pipeline.syncOperations.addHandler(
                            security.makeHandler(
                                host: address.host,
                                expecting: MemberBinding.expectation(for: dialled)))
                    }
                    try tunnel?.addHandlers(
                        to: channel, target: peer,
                        address: attempt / dialled.count % peer.addresses.count, security: security
                    ) { [self] in connected(channel) }
                    try channel.pipeline.syncOperations.addHandler(
                        PeerOutboundHandler(peer: peer.id, told: told, logger: logger))
                }
            }
    }

    /// Once per outage, not for every retry.
    private func report(_ error: HostLookupError) {
        let isNews = state.withLock { state in
            defer { state.hasReportedLookup = true }
            return !state.hasReportedLookup && !state.isClosed
        }
        if isNews { logger.warning("\(error.description)", metadata: ["peer": "\(peer.id)"]) }
    }

    /// The link counts as connected only once the relay has reached the peer.
    private func awaitTunnel(_ channel: any Channel) {
        let timer = loop.scheduleTask(in: .nanoseconds(Int64(clamping: silence.nanoseconds))) {
            [self] in
            if !isConnected { channel.close(promise: nil) }
        }
        channel.closeFuture.whenComplete { [self] _ in
            timer.cancel()
            // This runs before the callback that `connected` adds.
            if !isConnected { disconnected() }
        }
    }

    private func connected(_ channel: any Channel) {
        let greeting: PeerFrame = tunnel == nil ? .hello(hello()) : .relayed(hello())
        var bytes = greeting.encoded()
        if let probe = probe() { bytes += PeerFrame.probe(probe).encoded() }
        channel.writeAndFlush(ByteBuffer(bytes: bytes), promise: nil)
        let wanted = state.withLock { state in
            state.isConnecting = false
            state.hasReportedLookup = false
            state.connectedAt = monotonicNanoseconds()
            state.pendingBytes = 0
            state.untrackedBytes = 0
            if !state.isClosed { state.channel = channel }
            return !state.isClosed
        }
        guard wanted else {
            channel.close(promise: nil)
            return
        }
        logger.info("peer connected", metadata: ["peer": "\(peer.id)"])
        channel.closeFuture.whenComplete { [self] _ in
            logger.info("peer disconnected", metadata: ["peer": "\(peer.id)"])
            disconnected()
        }
    }

    /// Dials again after 20 ms, then twice as long each time, up to 640 ms for a peer that is not
    /// there and 5 s for one that hangs up at once, because it refuses the hello.
    private func disconnected() {
        let delay: Int64? = state.withLock { state in
            let wasConnected = state.channel != nil
            if wasConnected,
                monotonicNanoseconds() - state.connectedAt > Self.settledAfterNanoseconds
            {
                state.failures = 0
            }
            state.channel = nil
            state.queued = ByteBuffer()
            state.pendingBytes = 0
            state.isConnecting = false
            guard !state.isClosed else { return nil }
            state.failures += 1
            return 20 << Int64(min(state.failures - 1, wasConnected ? 8 : 5))
        }
        guard let delay else { return }
        loop.scheduleTask(in: .milliseconds(delay)) { self.connect() }
    }

    var bytesWaiting: Int { state.withLock { $0.pendingBytes } }

    var isConnected: Bool { state.withLock { $0.channel != nil } }

    /// - Returns: false if the frame was dropped.
    func send(_ frame: PeerFrame) -> Bool {
        guard enqueue(frame) else { return false }
        flush()
        return true
    }

    /// Queues a frame, which the next `flush` writes.
    ///
    /// - Returns: false if the frame was dropped.
    func enqueue(_ frame: PeerFrame) -> Bool {
        let limit: Int = PeerTransport.outboundBytesMax
        guard state.withLock({ $0.channel != nil && $0.pendingBytes <= limit }) else {
            metrics.peerFramesDropped.add(1)
            return false
        }
        let bytes: Bytes = frame.encoded()
        let count: Int = bytes.count
        let isQueued: Bool = state.withLock { state in
            // A single frame above the limit passes when nothing else waits.
            guard state.channel != nil,
                state.pendingBytes == 0 || state.pendingBytes + count <= limit
            else { return false }
            state.append(bytes)
            return true
        }
        if isQueued { metrics.peerSentBytes.add(count) } else { metrics.peerFramesDropped.add(1) }
        return isQueued
    }

    /// Wakes an event loop that the links share only once. It might otherwise preempt the caller after each link.
    static func flush(_ links: [PeerLink]) {
        if let loop = links.first?.loop, !loop.inEventLoop,
            links.allSatisfy({ $0.loop === loop })
        {
            loop.execute { for link in links { link.flush() } }
        } else {
            for link in links { link.flush() }
        }
    }

    /// Writes all queued frames with one system call.
    private func flush() {
        guard loop.inEventLoop else { return loop.execute { [self] in flush() } }
        guard let channel = state.withLock({ $0.queued.readableBytes == 0 ? nil : $0.channel })
        else { return }
        let (frames, trackedBytes) = state.withLock { $0.takeQueued() }
        var promise: EventLoopPromise<Void>?
        if trackedBytes > 0 {
            promise = loop.makePromise(of: Void.self)
            promise?.futureResult.whenComplete { [self] _ in
                state.withLock { $0.pendingBytes = max(0, $0.pendingBytes - trackedBytes) }
            }
        }
        channel.pipeline.syncOperations.writeAndFlush(NIOAny(frames), promise: promise)
    }

    func close() {
        let channel = state.withLock { state in
            state.isClosed = true
            return state.channel
        }
        channel?.close(promise: nil)
    }
}

enum PeerLinkError: Error {
    /// The peer's address asks for TLS, which never becomes clear text instead.
    case needsSecurity
}

/// The peer writes on our outgoing connection only to say why it closes it; other bytes there are a
/// broken contract.
private final class PeerOutboundHandler: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private var reader = PeerFrameReader(bodyBytesMax: 64)
    private let peer: NodeID
    private let told: @Sendable (MembershipTraffic) -> Void
    private let logger: Logger

    init(peer: NodeID, told: @escaping @Sendable (MembershipTraffic) -> Void, logger: Logger) {
        self.peer = peer
        self.told = told
        self.logger = logger
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        do throws(DecodingFailure) {
            guard let frame = try reader.read(unwrapInboundIn(data)) else { return }
            if case .membership(let traffic) = frame, case .refused = traffic { told(traffic) }
        } catch {}
        context.close(promise: nil)
    }
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let reason = HandshakeFailure.describe(error) {
            logger.warning("cannot connect to peer: \(reason)", metadata: ["peer": "\(peer)"])
        }
        context.close(promise: nil)
    }
}
