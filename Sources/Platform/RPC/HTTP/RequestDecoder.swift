import NIOCore
import NIOHTTP1

/// Decodes the requests of an HTTP/1.x connection, also those behind one that offers an upgrade.
///
/// The server ignores such an offer (RFC 9110 §7.8), but NIO's decoder stops at it, so a new one takes over.
final class RequestDecoder: ByteToMessageDecoder {
    typealias InboundOut = HTTPServerRequestPart

    private let limits: NIOHTTPDecoderLimitConfiguration
    private var inner: HTTPRequestDecoder
    private var stopsAtEnd: Bool = false
    private var hasStopped: Bool = false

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
            hasStopped = stopsAtEnd
            return true
        }
    }

    func decoderAdded(context: ChannelHandlerContext) { inner.decoderAdded(context: context) }

    func decoderRemoved(context: ChannelHandlerContext) { inner.decoderRemoved(context: context) }

    func decode(context: ChannelHandlerContext, buffer: inout ByteBuffer) throws -> DecodingState {
        let state: DecodingState = try inner.decode(context: context, buffer: &buffer)
        guard hasStopped else { return state }
        inner.decoderRemoved(context: context)
        (inner, hasStopped) = (HTTPRequestDecoder(limitConfiguration: limits), false)
        inner.decoderAdded(context: context)
        return .continue
    }

    func decodeLast(context: ChannelHandlerContext, buffer: inout ByteBuffer, seenEOF: Bool) throws
        -> DecodingState
    {
        while buffer.readableBytes > 0, try decode(context: context, buffer: &buffer) == .continue {
        }
        return try inner.decodeLast(context: context, buffer: &buffer, seenEOF: seenEOF)
    }
}
