import Logging
import NIOCore
import ResourceLimits

/// One HTTP/2 connection of a server (RFC 9113), from the bytes that come to those that leave: no
/// channel per stream, no task per call, no object per frame.
///
/// Everything here runs on the connection's event loop. Invariants:
///
/// 1. `calls` holds a call from its HEADERS until both sides have ended its stream, or one has reset it.
/// 2. `pendingBytes` is the sum of the calls' `pendingBytes`: DATA that a method has written and that
///    has not left, because a window is closed or the socket is full.
/// 3. `requestBytes` is the sum of the calls' `accounted`.
/// 4. A call whose DATA could leave, were it not for the connection's window or the socket, is in
///    `waiting`.
final class ServerConnection: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias OutboundOut = ByteBuffer

    enum Phase {
        case serving
        /// GOAWAY has gone out: open calls finish, new ones are refused.
        case draining
        case closing
    }

    let settings: RPCServerSettings
    let methods: MethodTable
    let outbox: ConnectionOutbox
    /// Of the whole server.
    let unreadAnswers: UnreadAnswers
    let logger: Logger

    var context: ChannelHandlerContext?
    var phase = Phase.serving
    var calls: [UInt32: RPCCallContext] = [:]
    /// The highest stream that the client has opened.
    var highestStream: UInt32 = 0
    /// The highest that was looked at and not refused, for GOAWAY.
    var lastProcessed: UInt32 = 0
    var pendingBytes = 0
    /// What `unreadAnswers` knows of them.
    private var countedBytes = 0
    var requestBytes = RequestBytes()
    let memory: ConnectionMemory
    var isReading = false

    // What comes.
    /// A frame that is not whole yet.
    var unread = ByteBuffer()
    var hasPreface = false
    var hasSettings = false
    var headers: HeaderDecoder
    var openBlock: OpenHeaderBlock?
    /// DATA taken since the connection's window was renewed.
    var inboundBytes = 0
    var budgets: FrameBudgets
    /// The path of the latest request, and what it names: mostly the next one's.
    var latestMethod: (path: HeaderField, method: RPCMethod, gate: RPCGate?)?

    // What leaves.
    /// Frames since the latest flush.
    var out = ByteBuffer()
    /// The channel has `out`, and nothing has been written since.
    var isOutHandedOver = false
    var needsFlush = false
    var isFlushing = false
    /// The socket takes more (`Channel.isWritable`).
    var isWritable = true
    var client = ClientSettings()
    /// Bytes of DATA that the client takes on the connection.
    var sendWindow = ClientSettings.windowAtStart
    /// Streams whose DATA waits for the connection, each at most once.
    var waiting: CircularBuffer<UInt32> = []
    /// More than the connection's high mark waits to be written.
    var isBlocked = false
    var readingPace = ReadingPace()

    var deadlineTimer: Scheduled<Void>?
    var deadlineTimerFires = NIODeadline.distantFuture
    var liveness: ConnectionLiveness
    var livenessTimer: RepeatedTask?

    init(
        settings: RPCServerSettings, methods: MethodTable, outbox: ConnectionOutbox,
        unreadAnswers: UnreadAnswers, logger: Logger
    ) {
        self.settings = settings
        self.methods = methods
        self.outbox = outbox
        self.unreadAnswers = unreadAnswers
        self.logger = logger
        memory = ConnectionMemory(settings, outbox: outbox)
        headers = HeaderDecoder(listBytesMax: settings.headerListBytesMax)
        budgets = FrameBudgets(settings)
        liveness = ConnectionLiveness(
            interval: settings.keepaliveInterval.timeAmount,
            timeout: settings.keepaliveTimeout.timeAmount, now: .now())
    }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        isWritable = context.channel.isWritable
        outbox.connection = self
        startLivenessTimer(context: context)
        sendSettings()
        flushIfNeeded()
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        connectionEnded()
        self.context = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        isReading = true
        liveness.heard()
        let hadSettings = hasSettings
        received(unwrapInboundIn(data))
        if hasSettings && !hadSettings { ConnectionLimiter.handshakeCompleted(on: context.channel) }
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        isReading = false
        flushIfNeeded()
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) {
        isWritable = context.channel.isWritable
        if isWritable {
            budgets.socketTakes()
            sendWaiting()
            flushIfNeeded()
        }
        context.fireChannelWritabilityChanged()
    }

    func channelInactive(context: ChannelHandlerContext) {
        connectionEnded()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        logger.debug("closing a connection", metadata: ["error": "\(error)"])
        close()
    }

    /// Says why and closes.
    func fail(_ fault: ConnectionFault) {
        guard phase != .closing else { return }
        goAway(fault.code, lastStream: highestStream, reason: fault.reason)
        flushIfNeeded()
        close()
    }

    func close() {
        guard phase != .closing else { return }
        phase = .closing
        context?.close(promise: nil)
    }

    /// The call's stream is gone.
    private func closed(_ call: RPCCallContext) {
        call.requestEnded = true
        if call.finished {
            // The client has reset the stream, or left, before all of the answer was written.
            call.writer?.callEnded()
            call.releaseHandlers()
        } else {
            report(call, RPCStatus(.cancelled))
            call.finished = true
            call.cancel()
        }
        call.dropRequest()
        account(call)
    }

    /// Both sides have ended the stream, or one has reset it.
    func remove(_ call: RPCCallContext) {
        guard let call = calls.removeValue(forKey: call.streamID) else { return }
        pendingBytes -= call.pendingBytes
        call.dropUnsent()
        countUnread()
        if isBlocked { updateBlocked() }
        closed(call)
        if phase == .draining { outbox.enqueue(.drain) }
    }

    /// Ends every call. Called once the channel is gone; again without effect.
    private func connectionEnded() {
        guard outbox.connection === self else { return }
        outbox.connection = nil
        phase = .closing
        deadlineTimer?.cancel()
        livenessTimer?.cancel()
        let open = calls.values
        calls = [:]
        waiting = []
        pendingBytes = 0
        countUnread()
        for call in open { closed(call) }
    }

    /// To be called when `pendingBytes` has changed for longer than a moment.
    func countUnread() {
        memory.sending.forceResize(to: pendingBytes)
        guard pendingBytes != countedBytes else { return }
        countedBytes = pendingBytes
        unreadAnswers.set(pendingBytes, of: outbox)
    }
}

/// What a client allows (RFC 9113 §6.5.2).
struct ClientSettings {
    static let windowAtStart = 65_535
    static let frameBytesAtStart = 16_384
    static let windowMax = Int(Int32.max)

    /// Of a new stream.
    var streamWindow = windowAtStart
    var frameBytesMax = frameBytesAtStart
    /// The client has made its header table smaller, and has not been told that it is not used.
    var owesTableSize = false
}

/// HEADERS that go on in CONTINUATION frames.
struct OpenHeaderBlock {
    var streamID: UInt32
    var endsStream: Bool
    var bytes: ByteBuffer
}
