import NIOCore
import NIOHTTP1

/// Decodes the requests of an HTTP/1.x connection, also those behind one that offers an upgrade.
///
/// The server ignores such an offer (RFC 9110 §7.8), but NIO's decoder stops at it, so a new one takes over.
/// This handler also does the work of `ByteToMessageHandler`, whose unspecialised generic code every request would run.
final class RequestDecoder: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = HTTPServerRequestPart

    private struct TooMuchUndecoded: Error {}

    /// The length of the current request's first line. It misses the bytes that arrive in one read with the previous
    /// request.
    private(set) var requestLineBytes: Int = 0
    private var hasRequestLine: Bool = false

    private let limits: NIOHTTPDecoderLimitConfiguration
    private var inner: HTTPRequestDecoder
    private var stopsAtEnd: Bool = false
    private var hasStopped: Bool = false

    /// The bytes that `inner` has left: an unfinished field, or everything that follows CONNECT.
    private var undecoded: ByteBuffer?
    /// The bytes that `inner` has not seen.
    private var arrived: ByteBuffer?
    /// A later handler may cause a read, or close the channel, while a part is passed to it.
    private var isDecoding: Bool = false
    private var hasInputEnded: Bool = false
    private var isFinished: Bool = false
    private var failure: (any Error)?

    init(_ limits: NIOHTTPDecoderLimitConfiguration) {
        (self.limits, inner) = (limits, HTTPRequestDecoder(limitConfiguration: limits))
    }

    /// The next handler passes each part as soon as it is decoded.
    ///
    /// - Returns: false for the head of a request behind which decoding may not go on.
    func decoded(_ part: HTTPServerRequestPart) -> Bool {
        switch part {
        case .head(let head):
            stopsAtEnd = false
            guard head.method != .CONNECT else { return false }
            guard head.headers.contains(name: "upgrade") else { return true }
            let options: [Substring] = head.headers["connection"].flatMap {
                $0.lowercased().split(separator: ",").map { $0.drop { $0 == " " } }
            }
            stopsAtEnd = options.contains("upgrade") && !head.headers["upgrade"].contains("")
            // Where NIO's parser might read the fields differently, the next request's start is uncertain.
            return stopsAtEnd
                || !options.contains { $0.contains("upgrade") }
                    && !head.headers.contains(name: "proxy-connection")
        case .body: return true
        case .end:
            (hasStopped, requestLineBytes, hasRequestLine) = (stopsAtEnd, 0, false)
            return true
        }
    }

    func handlerAdded(context: ChannelHandlerContext) { inner.decoderAdded(context: context) }

    func handlerRemoved(context: ChannelHandlerContext) {
        isFinished = true
        inner.decoderRemoved(context: context)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var input: ByteBuffer = unwrapInboundIn(data)
        if let failure {
            return context.fireErrorCaught(
                ByteToMessageDecoderError.dataReceivedInErrorState(failure, input))
        }
        guard !isFinished, input.readableBytes > 0 else { return }
        if !hasRequestLine {
            let end: Int? = input.withUnsafeReadableBytes { $0.firstIndex(of: 0x0A) }
            requestLineBytes += end ?? input.readableBytes
            hasRequestLine = end != nil
        }
        arrived.setOrWriteBuffer(&input)
        advance(context)
    }

    func channelInactive(context: ChannelHandlerContext) {
        hasInputEnded = true
        advance(context)
        context.fireChannelInactive()
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed {
            hasInputEnded = true
            advance(context)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// Decodes the bytes that have arrived, and then the end of the input.
    private func advance(_ context: ChannelHandlerContext) {
        guard !isDecoding, !isFinished else { return }
        isDecoding = true
        defer { isDecoding = false }
        do {
            while !isFinished, var input = arrived.take() {
                undecoded.setOrWriteBuffer(&input)
                try decode(context)
            }
            guard hasInputEnded, !isFinished else { return }
            isFinished = true
            var rest: ByteBuffer = undecoded.take() ?? ByteBuffer()
            _ = try inner.decodeLast(context: context, buffer: &rest, seenEOF: true)
        } catch {
            failure = error
            isFinished = true
            context.fireErrorCaught(error)
        }
    }

    private func decode(_ context: ChannelHandlerContext) throws {
        guard var buffer = undecoded.take() else { return }
        while buffer.readableBytes > 0 {
            _ = try inner.decode(context: context, buffer: &buffer)
            guard hasStopped else { break }
            inner.decoderRemoved(context: context)
            (inner, hasStopped) = (HTTPRequestDecoder(limitConfiguration: limits), false)
            inner.decoderAdded(context: context)
        }
        guard buffer.readableBytes > 0 else { return }
        guard buffer.readableBytes <= 2 * limits.maxHeaderFieldSize else {
            throw TooMuchUndecoded()
        }
        buffer.discardReadBytes()
        undecoded = buffer
    }
}
