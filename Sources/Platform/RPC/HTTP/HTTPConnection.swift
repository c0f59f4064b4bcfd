import NIOCore
import NIOHTTP1
import ResourceLimits

/// Passes the requests of an HTTP/1.x connection, or the one of an HTTP/2 stream, to a service.
///
/// Everything here runs on the event loop. Invariants:
///
/// 1. Requests are served one at a time. `current` lasts until its request has ended and its response is complete.
/// 2. Input behind the current request waits in `queue`, and nothing more is read while any waits.
/// 3. The next request starts only while the channel is writable, so a client that does not read gets no more responses.
/// 4. Nothing is read while `unaskedBytesMax` of a body wait for the service to ask for them.
final class HTTPConnection: ChannelDuplexHandler, @unchecked Sendable {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Never

    private enum Input {
        case part(HTTPServerRequestPart)
        case malformed(HTTPParserError, requestLineBytes: Int)
    }

    /// TCP does not distinguish a client that has closed its socket from one that has only shut down its sending side
    /// and still waits for the response. The client counts as gone this long after the end of its input.
    private static let halfCloseGrace: TimeAmount = .milliseconds(500)
    private static let unaskedBytesMax: Int = 64 << 10
    /// A client that reads less than this of a response within the idle timeout has stalled.
    private static let progressBytesMin: Int = 64 << 10

    let eventLoop: any EventLoop
    let peer: SocketAddress?
    let certificateName: String?
    /// nil for an HTTP/2 stream.
    private let decoder: RequestDecoder?
    var isStream: Bool { decoder == nil }
    let port: HTTPPort
    /// Belongs before the decoder.
    let meter: RequestLineMeter = RequestLineMeter()
    /// Why no request of this connection is served.
    private let refusal: String?

    private(set) var context: ChannelHandlerContext?
    private(set) var current: ServerExchange?
    private var queue: CircularBuffer<Input> = []
    private lazy var receiving: MemoryReservation = makeReservation()
    /// For the window that the client of a stream can fill while reads are held.
    private var window: MemoryReservation?
    private var hasRequest: Bool = false
    private var isAdvancing: Bool = false
    private var isReadHeld: Bool = false
    private var isInputClosed: Bool = false
    private var hasParserFailed: Bool = false
    /// The current response is the last.
    private(set) var isDraining: Bool = false
    /// The last response has been written. All further input is dropped.
    private var isClosing: Bool = false
    private var lastActivity: NIODeadline = .now()
    /// The bytes that waited for the client when the idle timer last found it stalled.
    private var unreadBytes: Int = 0
    /// The size of the piece of a response that its producer waits for the client to take.
    var awaitedBytes: Int = 0
    private var timer: Scheduled<Void>?
    private var graceTimer: Scheduled<Void>?

    init(
        _ port: HTTPPort, on channel: any Channel, certificateName: String?, refusal: String?,
        decoder: RequestDecoder?
    ) {
        (self.port, self.certificateName, self.refusal) = (port, certificateName, refusal)
        (eventLoop, peer, self.decoder) = (channel.eventLoop, channel.remoteAddress, decoder)
    }

    // MARK: Events of the channel

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        checkIdleness(at: lastActivity + port.idleTimeout)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        self.context = nil
        timer?.cancel()
        graceTimer?.cancel()
        (timer, graceTimer, isClosing, queue, window) = (nil, nil, true, [], nil)
        guard let exchange = current.take() else { return }
        if !exchange.hasEnded { fail(exchange, .endedEarly) }
        if !exchange.isResponseComplete { noteDisconnection(of: exchange) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var part: HTTPServerRequestPart = unwrapInboundIn(data)
        if decoder?.decoded(part) == false, case .head(var head) = part {
            head.headers.replaceOrAdd(name: "connection", value: "close")
            part = .head(head)
        }
        if case .end = part { meter.reset() }
        take(.part(part))
    }

    /// Only the bytes of a wanted body count, so that a trickle of other input cannot keep the connection.
    func channelReadComplete(context: ChannelHandlerContext) {
        if let current, !current.hasEnded, !current.discardsBody { lastActivity = .now() }
    }

    func read(context: ChannelHandlerContext) {
        guard !wantsInput else { return context.read() }
        isReadHeld = true
        guard isStream, window == nil else { return }
        window = MemoryReservation(.receiving, in: port.memory) { [stream = context.channel] in
            stream.abort()
        }
        window?.forceResize(to: HTTPPort.windowBytes + (current?.body?.readableBytes ?? 0))
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) { advance() }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A failed decoder reports every further read.
        if hasParserFailed, error is HTTPParserError || error is ByteToMessageDecoderError {
            return
        }
        if let error = error as? HTTPParserError, context.channel.isActive {
            hasParserFailed = true
            return take(.malformed(error, requestLineBytes: meter.bytes))
        }
        // TLS reports a half-close without `close_notify`, after which the client may still read.
        guard !isStream, current?.hasEnded == true else { return context.close(promise: nil) }
        isDraining = true
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ChannelShouldQuiesceEvent {
            isDraining = true
            if !isStream, current?.isResponseComplete ?? true { closeWithoutLingering() }
        } else if event as? ChannelEvent == .inputClosed {
            isInputClosed = true
            if isClosing { closeWithoutLingering() }
            restartGraceTimer()
            advance()
        }
    }

    // MARK: Requests

    private var wantsInput: Bool {
        if isClosing { return true }
        guard queue.isEmpty else { return false }
        guard let current, current.reader == nil, !current.hasEnded else { return true }
        return current.body?.readableBytes ?? 0 < Self.unaskedBytesMax
    }

    private var takesInput: Bool {
        current.map { !$0.hasEnded } ?? (context?.channel.isWritable == true)
    }

    private func take(_ input: Input) {
        guard !isClosing else { return }
        guard queue.isEmpty, takesInput else { return queue.append(input) }
        handle(input)
    }

    /// Continues with the waiting input.
    private func advance() {
        guard !isAdvancing else { return }
        isAdvancing = true
        while !isClosing, !queue.isEmpty, takesInput { handle(queue.removeFirst()) }
        isAdvancing = false
        if isInputClosed, !isClosing, queue.isEmpty, current == nil { close(isInputComplete: true) }
        if isReadHeld, wantsInput {
            (isReadHeld, window) = (false, nil)
            context?.read()
        }
    }

    private func handle(_ input: Input) {
        switch (input, current) {
        case (.part(.head(let head)), nil):
            let exchange = ServerExchange(head, on: self)
            current = exchange
            if !hasRequest, let context {
                ConnectionLimiter.handshakeCompleted(on: context.channel)
            }
            hasRequest = true
            if isStream, port.exceedsLimits(head) {
                let line: Int = head.uri.utf8.count
                return refuse(exchange, .malformed(.headerOverflow, requestLineBytes: line))
            }
            guard let refusal else { return port.service.serve(exchange) }
            refuse(exchange, .connectionLimit(refusal))
        case (.part(.body(let bytes)), let exchange?):
            guard !exchange.discardsBody else { return }
            exchange.body.setOrWriteImmutableBuffer(bytes)
            deliverBody(of: exchange)
        case (.part(.end), let exchange?):
            exchange.hasEnded = true
            deliverBody(of: exchange)
            settle(exchange)
        case (.malformed(let error, _), let exchange?):
            (exchange.hasEnded, exchange.keepsAlive) = (true, false)
            fail(exchange, error == .invalidEOFState ? .endedEarly : .malformed(error))
            settle(exchange)
        case (.malformed(let error, let requestLineBytes), nil):
            let head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/")
            let exchange = ServerExchange(head, on: self)
            (current, exchange.hasEnded) = (exchange, true)
            refuse(exchange, .malformed(error, requestLineBytes: requestLineBytes))
        case (.part, _):
            assertionFailure("the decoder has passed a request's parts out of order")
            context?.close(promise: nil)
        }
    }

    private func refuse(_ exchange: ServerExchange, _ refusal: HTTPRefusal) {
        exchange.keepsAlive = false
        guard let response = port.service.response(to: refusal),
            case .bytes(let body) = response.body
        else { return close(isInputComplete: true) }
        respond(to: exchange, response.status, response.headers, body)
    }

    // MARK: Bodies

    func receiveBody(
        of exchange: ServerExchange, _ reader: ServerExchange.BodyReader, isAwaited: Bool,
        within time: Duration?
    ) {
        // The connection has closed, and the request may have been complete by then.
        guard exchange === current || exchange.hasEnded else {
            return reader.completion(.failure(.endedEarly))
        }
        if isAwaited { sendContinue(for: exchange) }
        (exchange.reader, lastActivity) = (reader, .now())
        deliverBody(of: exchange)
        if let time, exchange.reader != nil {
            exchange.reader?.timer = eventLoop.scheduleTask(in: TimeAmount(time)) {
                self.fail(exchange, .tooSlow)
            }
        }
        advance()
    }

    private func deliverBody(of exchange: ServerExchange) {
        guard let bytesMax = exchange.reader?.bytesMax else { return }
        let count: Int = exchange.body?.readableBytes ?? 0
        if let failure = exchange.bodyFailure { return fail(exchange, failure) }
        if count >= bytesMax, exchange.reader?.isPiece == true,
            let piece = exchange.body?.readSlice(length: bytesMax)
        {
            // A buffer that is appended to keeps the bytes that have been read from it.
            exchange.body = exchange.body.map { ByteBuffer(bytes: $0.readableBytesView) }
            return complete(exchange, .success(piece))
        }
        guard count <= bytesMax else { return fail(exchange, .tooLarge) }
        guard receiving.resize(to: count) else { return fail(exchange, .outOfMemory) }
        if exchange.hasEnded { complete(exchange, .success(exchange.body.take() ?? ByteBuffer())) }
    }

    private func fail(_ exchange: ServerExchange, _ failure: BodyFailure) {
        (exchange.bodyFailure, exchange.discardsBody, exchange.body) = (failure, true, nil)
        complete(exchange, .failure(failure))
    }

    private func complete(_ exchange: ServerExchange, _ result: Result<ByteBuffer, BodyFailure>) {
        guard let reader = exchange.reader.take() else { return }
        reader.timer?.cancel()
        receiving.forceResize(to: 0)
        reader.completion(result)
    }

    private func makeReservation() -> MemoryReservation {
        MemoryReservation(.receiving, in: port.memory) { [weak self, eventLoop] in
            eventLoop.execute { [weak self] in
                guard let self, let current, receiving.isEvicted else { return }
                fail(current, .outOfMemory)
            }
        }
    }

    // MARK: The end of an exchange

    /// Called when the response's head is written. A client may send its whole request before it reads.
    func discardBody(of exchange: ServerExchange) {
        fail(exchange, .endedEarly)
        if isReadHeld { advance() }
    }

    /// Called when the request has ended, and when the response is complete.
    func settle(_ exchange: ServerExchange) {
        guard exchange === current, exchange.isResponseComplete else { return }
        (exchange.disconnected, lastActivity, unreadBytes) = (nil, .now(), 0)
        let isLast: Bool = !exchange.keepsAlive || isDraining || isStream
        guard exchange.hasEnded || isLast else { return }
        current = nil
        if isLast { close(isInputComplete: exchange.hasEnded && !hasParserFailed && queue.isEmpty) }
        advance()
    }

    /// Closes once the responses have been written.
    private func close(isInputComplete: Bool) {
        guard let context, !isClosing else { return }
        (isClosing, current, queue) = (true, nil, [])
        let channel: any Channel = context.channel
        let lingers: Bool = !isInputComplete && !isInputClosed
        // A stream closes by itself when both sides have ended it.
        if isStream, !lingers { return }
        let linger: @Sendable () -> Void = { [self] in
            guard self.context != nil else { return }
            timer?.cancel()
            timer = eventLoop.scheduleTask(in: port.lingerTime) { channel.close(promise: nil) }
        }
        if isStream { return linger() }
        context.writeAndFlush(NIOAny(ByteBuffer())).whenComplete { [self] _ in
            guard lingers, !isInputClosed else { return channel.close(promise: nil) }
            channel.close(mode: .output, promise: nil)
            linger()
        }
    }

    /// Also ends the wait of an earlier `close` for the rest of a request.
    private func closeWithoutLingering() {
        isClosing = false
        close(isInputComplete: true)
    }

    func abort(_ exchange: ServerExchange) {
        if exchange === current { context?.channel.abort() }
    }

    // MARK: Time

    func watch(_ exchange: ServerExchange, _ disconnected: (@Sendable () -> Void)?) {
        if exchange.hasDisconnected { return disconnected?() ?? () }
        guard exchange === current else { return }
        exchange.disconnected = disconnected
        restartGraceTimer()
    }

    private func restartGraceTimer() {
        graceTimer.take()?.cancel()
        guard isInputClosed, let current, current.disconnected != nil else { return }
        graceTimer = eventLoop.scheduleTask(in: Self.halfCloseGrace) {
            self.noteDisconnection(of: current)
        }
    }

    private func noteDisconnection(of exchange: ServerExchange) {
        exchange.hasDisconnected = true
        exchange.disconnected.take()?()
    }

    private func checkIdleness(at deadline: NIODeadline) {
        timer = eventLoop.scheduleTask(deadline: deadline) { [self] in
            guard let context else { return }
            let now: NIODeadline = .now()
            if now < lastActivity + port.idleTimeout {
                return checkIdleness(at: lastActivity + port.idleTimeout)
            }
            let before: Int = unreadBytes
            // A stream's channel traps when it is asked for an option that it lacks.
            let socket: (any Channel)? = isStream ? nil : context.channel
            // A stream outlasts its exchange only while the end of its response waits.
            unreadBytes =
                (try? socket?.syncOptions?.getOption(.bufferedWritableBytes))
                ?? (isClosing ? 1 : awaitedBytes)
            if unreadBytes > 0 {
                if before > 0, before - unreadBytes < Self.progressBytesMin {
                    return context.channel.abort()
                }
            } else if current.map({ $0.reader != nil || $0.isResponseComplete })
                ?? (!isStream && now >= lastActivity + port.keepAliveTime)
            {
                return context.close(promise: nil)
            }
            checkIdleness(at: now + port.idleTimeout)
        }
    }

    /// The client has taken a piece of a response.
    func noteProgress() { (lastActivity, unreadBytes, awaitedBytes) = (.now(), 0, 0) }
}

/// Measures a request's first line. It misses the bytes that arrive in one read with the previous request.
final class RequestLineMeter: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private(set) var bytes: Int = 0
    private var isComplete: Bool = false

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if !isComplete {
            let buffer: ByteBuffer = unwrapInboundIn(data)
            let end: Int? = buffer.withUnsafeReadableBytes { $0.firstIndex(of: 0x0A) }
            (bytes, isComplete) = (bytes + (end ?? buffer.readableBytes), end != nil)
        }
        context.fireChannelRead(data)
    }

    func reset() { (bytes, isComplete) = (0, false) }
}
