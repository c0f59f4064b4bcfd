import Logging
import NIOCore
import NIOHTTP1
import ResourceLimits
import Synchronization

/// The HTTP/1.1 side of the port: one request at a time is gathered, bounded, and handed to the
/// server's callback. Pipelined requests wait in `HTTPServerPipelineHandler`, which stops reading.
final class HTTP1Connection: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private enum State {
        case idle
        case receiving(HTTPRequestHead, ByteBuffer)
        /// The request was refused: what follows of it is thrown away.
        case discarding
        case answering
    }

    /// After a refusal, how long the rest of a body is read and discarded. Closing over unread bytes
    /// would reset the connection, and the client might never see the response (RFC 9112 §9.6).
    private static let lingerTime = TimeAmount.seconds(5)
    /// A response is written in slices, so that the memory budget sees the client's progress.
    private static let sliceBytes = 64 << 10

    private let settings: RPCServerSettings
    private let receiving: MemoryReservation
    private let processing: MemoryReservation
    private let sending: MemoryReservation
    private let handler: HTTP1Handler?
    /// Why no request of this connection is served.
    private let refusal: String?
    private let certificateName: String?
    private let allowsKeepAlive: @Sendable () -> Bool
    private var state = State.idle
    private var isDraining = false
    /// Of the request that is being answered.
    private var disconnection: HTTP1Disconnection?
    /// What waited for the client when the connection was last found idle.
    private var unreadBytes = 0

    init(
        settings: RPCServerSettings, channel: any Channel, certificateName: String?,
        handler: HTTP1Handler?, refusal: String? = nil,
        allowsKeepAlive: @escaping @Sendable () -> Bool = { true }
    ) {
        self.allowsKeepAlive = allowsKeepAlive
        self.certificateName = certificateName
        self.settings = settings
        self.handler = handler
        self.refusal = refusal
        let evict: @Sendable () -> Void = { [weak channel] in
            channel?.eventLoop.execute { [weak channel] in
                channel?.pipeline.fireUserInboundEventTriggered(EvictionEvent())
            }
        }
        receiving = MemoryReservation(.receiving, in: settings.memory, evict: evict)
        processing = MemoryReservation(.processing, in: settings.memory)
        sending = MemoryReservation(.sending, in: settings.memory, evict: evict)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch (unwrapInboundIn(data), state) {
        case (.head(let head), .idle):
            ConnectionLimiter.handshakeCompleted(on: context.channel)
            received(head, context: context)
        case (.body(let part), .receiving(let head, var body)):
            let count = body.readableBytes + part.readableBytes
            guard count <= settings.http1BodyBytesMax else {
                return refuse(head, bodyTooLarge, context: context)
            }
            guard receiving.resize(to: count) else {
                return refuse(head, memoryExhausted(429), context: context)
            }
            state = .idle
            body.writeImmutableBuffer(part)
            state = .receiving(head, body)
        case (.end, .receiving(let head, let body)):
            state = .answering
            receiving.forceResize(to: 0)
            processing.forceResize(to: body.readableBytes)
            answer(context: context, head, body)
        // Another request may stand behind the body, in what had been read already.
        case (.head, .discarding), (.body, .discarding), (.end, .discarding):
            break
        case (.head, _), (.body, _), (.end, _):
            // The pipelining handler gives one request at a time, in order.
            preconditionFailure("HTTP/1.1 part out of order in \(state)")
        }
    }

    private func received(_ head: HTTPRequestHead, context: ChannelHandlerContext) {
        state = .receiving(head, ByteBuffer())
        if let refusal { return refuse(head, Self.retryLater(503, refusal), context: context) }
        // The decoder has checked the digits, so only an overflow fails here.
        if let length = head.headers.first(name: "content-length"),
            Int(length.filter(\.isNumber)) ?? .max > settings.http1BodyBytesMax
        {
            return refuse(head, bodyTooLarge, context: context)
        }
        switch HTTPExpectation(head.headers["expect"]) {
        case .absent: break
        // HTTP/1.0 has no interim responses (RFC 9110 §10.1.1).
        case .continueFirst where head.version == .http1_0: break
        case .continueFirst:
            let interim = HTTPResponseHead(version: head.version, status: .continue)
            context.writeAndFlush(wrapOutboundOut(.head(interim)), promise: nil)
        case .unsupported:
            let response = HTTP1Response(
                status: 417, contentType: "text/plain", HTTPExpectation.unsupportedMessage + "\n")
            refuse(head, response, context: context)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch event {
        case is IdleStateHandler.IdleStateEvent:
            if case .answering = state, !hasStoppedReading(context) { return }
            context.close(promise: nil)
        case is DrainEvent:
            isDraining = true
            if case .idle = state { context.close(promise: nil) }
        case is EvictionEvent:
            if sending.isEvicted {
                context.channel.abort()
            } else if receiving.isEvicted, case .receiving(let head, _) = state {
                refuse(head, memoryExhausted(429), context: context)
            }
        default:
            context.fireUserInboundEventTriggered(event)
        }
    }

    /// A quiet stream has nothing to be read, and a slow client has read some of it since the last look.
    private func hasStoppedReading(_ context: ChannelHandlerContext) -> Bool {
        let before = unreadBytes
        unreadBytes = (try? context.channel.syncOptions?.getOption(.bufferedWritableBytes)) ?? 0
        return unreadBytes > 0 && unreadBytes == before
    }

    func channelInactive(context: ChannelHandlerContext) {
        disconnection?.happened()
        disconnection = nil
        state = .discarding
        for reservation in [receiving, processing, sending] { reservation.forceResize(to: 0) }
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        var head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/")
        switch state {
        case .idle: break
        case .receiving(let received, _): head = received
        // A failed decoder reports every further read, while the refusal is still on its way.
        case .discarding where error is HTTPParserError || error is ByteToMessageDecoderError:
            return
        case .discarding, .answering: return context.close(promise: nil)
        }
        guard let cause = (error as? HTTPParserError)?.explanation, context.channel.isActive else {
            return context.close(promise: nil)
        }
        refuse(
            head, HTTP1Response(status: 400, contentType: "text/plain", cause + "\n"),
            context: context)
    }

    /// Sent to a connection whose server stops.
    struct DrainEvent: Sendable {}

    /// Sent to a connection when the memory budget has evicted one of its reservations.
    private struct EvictionEvent: Sendable {}

    private var bodyTooLarge: HTTP1Response {
        HTTP1Response(
            status: 413, contentType: "text/plain",
            "the body is larger than \(settings.http1BodyBytesMax) bytes\n")
    }

    private func memoryExhausted(_ status: Int, _ prefix: String = "") -> HTTP1Response {
        Self.retryLater(status, prefix + settings.memory.exhaustedMessage)
    }

    private static func retryLater(_ status: Int, _ cause: String) -> HTTP1Response {
        var response = HTTP1Response(status: status, contentType: "text/plain", cause + "\n")
        response.headers.append(("retry-after", "1"))
        return response
    }

    private func refuse(
        _ head: HTTPRequestHead, _ response: HTTP1Response, context: ChannelHandlerContext
    ) {
        state = .discarding
        receiving.forceResize(to: 0)
        write(context: context, response, to: head, keepAlive: false)
    }

    /// - Returns: the response, or 503 if it does not fit into the memory budget.
    private func admitted(_ response: HTTP1Response) -> HTTP1Response {
        processing.forceResize(to: 0)
        let count = response.body.readableBytes
        if Self.reserve(count, in: sending, guaranteed: settings.responseBytesGuaranteed) {
            return response
        }
        return memoryExhausted(503, "a response of \(count) bytes was dropped: ")
    }

    private static func reserve(_ count: Int, in sending: MemoryReservation, guaranteed: Int)
        -> Bool
    {
        guard count <= guaranteed else { return sending.resize(to: count) }
        sending.forceResize(to: count)
        return true
    }

    private func writeBody(_ body: ByteBuffer, context: ChannelHandlerContext) -> EventLoopFuture<
        Void
    > {
        var rest = body
        while rest.readableBytes > Self.sliceBytes,
            let slice = rest.readSlice(length: Self.sliceBytes)
        {
            context.write(wrapOutboundOut(.body(.byteBuffer(slice)))).whenSuccess { [sending] in
                sending.recordProgress()
            }
        }
        return context.write(wrapOutboundOut(.body(.byteBuffer(rest))))
    }

    private func answer(context: ChannelHandlerContext, _ head: HTTPRequestHead, _ body: ByteBuffer)
    {
        guard let handler else {
            return write(
                context: context,
                HTTP1Response(
                    status: 404, contentType: "text/plain", "this port serves only gRPC\n"),
                to: head,
                keepAlive: head.isKeepAlive)
        }
        let (path, query) = Self.split(head.uri)
        var request = HTTP1Request(
            method: head.method.rawValue, path: path, query: query,
            headers: head.headers.map { (name: $0.name, value: $0.value) }, body: body)
        request.peer = context.remoteAddress
        request.certificateName = certificateName
        disconnection = request.disconnection
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let eventLoop = context.eventLoop
        let once = Once()
        handler(request) { response in
            guard once.first() else { return }
            eventLoop.execute {
                let (connection, context) = bound.value
                guard context.channel.isActive else { return }
                connection.write(
                    context: context, connection.admitted(response), to: head,
                    keepAlive: head.isKeepAlive)
            }
        }
    }

    private func write(
        context: ChannelHandlerContext, _ response: HTTP1Response, to head: HTTPRequestHead,
        keepAlive: Bool
    ) {
        // HTTP/1.0 knows no chunks: there the end of the connection ends the body.
        let hasLength = response.stream == nil || head.version != .http1_0
        let keepAlive = keepAlive && !isDraining && hasLength && allowsKeepAlive()
        var headers = HTTPHeaders()
        for (name, value) in response.headers { headers.add(name: name, value: value) }
        if response.stream == nil {
            headers.replaceOrAdd(
                name: "content-length", value: String(response.body.readableBytes))
        }
        // Any route may return records, so no cache may keep a response (RFC 9111 §5.2.2.5).
        headers.replaceOrAdd(name: "cache-control", value: "no-store")
        headers.replaceOrAdd(name: "connection", value: keepAlive ? "keep-alive" : "close")
        let responseHead = HTTPResponseHead(
            version: head.version, status: HTTPResponseStatus(statusCode: response.status),
            headers: headers)
        var written = context.write(wrapOutboundOut(.head(responseHead)))
        if head.method != .HEAD && response.body.readableBytes > 0 {
            written = writeBody(response.body, context: context)
        }
        context.flush()
        if let stream = response.stream, head.method != .HEAD {
            return send(stream, after: written, context: context, keepAlive: keepAlive)
        }
        // The end lets the next request in: a client that does not read its answers gets no others.
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        written.whenSuccess {
            let (connection, context) = bound.value
            guard context.channel.isActive else { return }
            connection.end(context: context, keepAlive: keepAlive)
        }
    }

    private func send(
        _ stream: HTTP1Stream, after written: EventLoopFuture<Void>, context: ChannelHandlerContext,
        keepAlive: Bool
    ) {
        written.whenSuccess { [sending] in sending.forceResize(to: 0) }
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let channel = context.channel
        let disconnection = disconnection
        let task = Task {
            do {
                try await written.get()
                while let piece = await stream.next() {
                    try await channel.eventLoop.flatSubmit {
                        let (connection, context) = bound.value
                        return connection.writePiece(piece, context: context)
                    }.get()
                }
            } catch {
                return
            }
            channel.eventLoop.execute {
                let (connection, context) = bound.value
                guard context.channel.isActive else { return }
                connection.end(context: context, keepAlive: keepAlive)
            }
        }
        disconnection?.onDisconnect { task.cancel() }
    }

    /// A stream whose piece does not fit into the memory budget is cut off.
    private func writePiece(_ piece: ByteBuffer, context: ChannelHandlerContext) -> EventLoopFuture<
        Void
    > {
        guard context.channel.isActive,
            Self.reserve(
                piece.readableBytes, in: sending, guaranteed: settings.responseBytesGuaranteed)
        else {
            context.channel.abort()
            return context.eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel)
        }
        let written = writeBody(piece, context: context)
        context.flush()
        return written.map { [sending] in sending.forceResize(to: 0) }
    }

    private func end(context: ChannelHandlerContext, keepAlive: Bool) {
        if case .answering = state { state = .idle }
        unreadBytes = 0
        disconnection = nil
        sending.forceResize(to: 0)
        if keepAlive {
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
        } else if case .discarding = state {
            context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil)
            context.close(mode: .output, promise: nil)
            let channel = context.channel
            let timer = context.eventLoop.scheduleTask(in: Self.lingerTime) {
                channel.close(promise: nil)
            }
            channel.closeFuture.whenComplete { _ in timer.cancel() }
        } else {
            let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
            context.writeAndFlush(wrapOutboundOut(.end(nil))).whenComplete { _ in
                bound.value.close(promise: nil)
            }
        }
    }

    private static func split(_ target: String) -> (path: String, query: String?) {
        guard let mark = target.firstIndex(of: "?") else { return (target, nil) }
        return (String(target[..<mark]), String(target[target.index(after: mark)...]))
    }

    /// Lets the first of several callers through.
    private final class Once: Sendable {
        private let taken = Atomic(false)
        func first() -> Bool { !taken.exchange(true, ordering: .acquiringAndReleasing) }
    }
}
