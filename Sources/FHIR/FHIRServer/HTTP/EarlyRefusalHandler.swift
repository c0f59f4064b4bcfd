import FHIRDatabase
import JSON
import NIOCore
import NIOHTTP1
import RPC

/// Refuses the requests that the responder never sees: malformed ones, and those of a connection over the limit. It
/// replaces the empty 400 that Hummingbird sends after a parser's error, which keeps pipelined responses in order.
final class EarlyRefusalHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// Measures a request's first line, because the decoder has one error for a long URL and for large headers. It
    /// misses the bytes that arrive in one read with the previous request.
    final class RequestLineMeter: ChannelInboundHandler {
        typealias InboundIn = ByteBuffer

        fileprivate var line = (bytes: 0, isComplete: false)

        func channelRead(context: ChannelHandlerContext, data: NIOAny) {
            if !line.isComplete {
                let buffer = unwrapInboundIn(data)
                let end = buffer.withUnsafeReadableBytes { $0.firstIndex(of: UInt8(ascii: "\n")) }
                line = (line.bytes + (end ?? buffer.readableBytes), end != nil)
            }
            context.fireChannelRead(data)
        }
    }

    /// Belongs before the decoder.
    let meter = RequestLineMeter()
    private let metrics: FHIRMetrics
    private var failure: FHIRFailure?

    /// - Parameter refusal: why the connection limit lets no request through.
    init(metrics: FHIRMetrics, refusal: String?) {
        self.metrics = metrics
        failure = refusal.map { FHIRFailure(503, .throttled, $0, retryAfterSeconds: 1) }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard failure == nil else { return context.fireErrorCaught(HTTPParserError.unknown) }
        if case .end = unwrapInboundIn(data) { meter.line = (0, false) }
        context.fireChannelRead(data)
    }

    /// Hummingbird stops reading at an error, but a client may send its whole request before it reads the response.
    /// The handshake or idle timeout ends an endless one.
    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        if failure != nil { context.read() }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if failure == nil, let error = error as? HTTPParserError {
            failure = FHIRFailure(parsing: error, requestLineBytes: meter.line.bytes)
        }
        context.fireErrorCaught(error)
    }

    func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        guard let failure, case .head(var head) = unwrapOutboundIn(data),
            head.status.code == 400, head.headers.first(name: "content-length") == "0"
        else { return context.write(data, promise: promise) }
        let body = ByteBuffer(bytes: failure.operationOutcome.serialized())
        head.status = HTTPResponseStatus(statusCode: failure.status)
        head.headers.replaceOrAdd(name: "Content-Length", value: String(body.readableBytes))
        head.headers.add(name: "Content-Type", value: ResourceFormat.json.contentType)
        head.headers.add(name: "Cache-Control", value: FHIRResponder.cacheControl)
        if let seconds = failure.retryAfterSeconds {
            head.headers.add(name: "Retry-After", value: String(seconds))
        }
        metrics.record(nil, status: failure.status, duration: .zero)
        context.write(wrapOutboundOut(.head(head)), promise: nil)
        context.write(wrapOutboundOut(.body(.byteBuffer(body))), promise: promise)
    }
}

extension FHIRFailure {
    init(parsing error: HTTPParserError, requestLineBytes: Int = 0) {
        let limit = "the URL and headers together may have \(RequestHead.bytesMax) bytes"
        switch error {
        case .headerOverflow where requestLineBytes > RequestHead.bytesMax / 2:
            self.init(
                414, .tooLong,
                "The URL is too long: \(limit). Send a long search as a form, with POST to _search")
        case .headerOverflow:
            self.init(
                431, .tooLong,
                "The headers are too large: \(limit), in at most \(RequestHead.fieldsMax) fields")
        case .invalidVersion, .paused:
            self.init(505, .notSupported, "The HTTP version is not supported. Use HTTP/1.1")
        default:
            self.init(
                400, .structure,
                error.explanation ?? "The connection ended before the request was complete")
        }
    }
}
