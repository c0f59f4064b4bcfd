import Glibc
import NIOCore
import NIOHTTP1

/// Reads the usual HTTP/1.1 requests of a connection without NIO's decoder (decision 0056).
///
/// It refuses nothing. From the first request that is not plain, or whose head is not whole in one read, it passes all
/// input on to the decoder, which has seen none before. The two can therefore not disagree on where a request starts.
final class PlainRequestReader: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private let connection: HTTPConnection
    private let bytesMax: Int
    private let fieldsMax: Int
    private var hasGivenUp: Bool = false
    /// The part of the current request's body that has not arrived.
    private var bodyBytes: Int = 0

    init(for connection: HTTPConnection, _ limits: NIOHTTPDecoderLimitConfiguration) {
        self.connection = connection
        bytesMax = min(limits.maxHeaderFieldSize, limits.maxHeaderListSize)
        fieldsMax = limits.maxHeaderFieldCount
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if hasGivenUp { return context.fireChannelRead(data) }
        var buffer: ByteBuffer = unwrapInboundIn(data)
        while buffer.readableBytes > 0 {
            if bodyBytes == 0 {
                let found: PlainHead? = buffer.withUnsafeReadableBytes {
                    PlainHead(
                        UnsafeRawBufferPointer(rebasing: $0.prefix(bytesMax)), fieldsMax: fieldsMax)
                }
                guard let head = found else {
                    hasGivenUp = true
                    return context.fireChannelRead(NIOAny(buffer))
                }
                buffer.moveReaderIndex(forwardBy: head.bytes)
                bodyBytes = head.bodyBytes
                connection.take(.plain(head.request))
            } else if let piece = buffer.readSlice(length: min(bodyBytes, buffer.readableBytes)) {
                bodyBytes -= piece.readableBytes
                connection.take(.part(.body(piece)))
            }
            if bodyBytes == 0 { connection.take(.part(.end(nil))) }
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if bodyBytes > 0, event as? ChannelEvent == .inputClosed {
            context.fireErrorCaught(HTTPParserError.invalidEOFState)
        }
        context.fireUserInboundEventTriggered(event)
    }
}

/// The head of an HTTP/1.1 request that keeps its connection open, and whose body has a declared length or is absent.
struct PlainHead {
    private static let version: StaticString = " HTTP/1.1"
    private static let upgrade = MessageHeaders.Name("Upgrade")!
    private static let proxyConnection = MessageHeaders.Name("Proxy-Connection")!
    /// A length with so many digits cannot overflow.
    private static let lengthDigitsMax: Int = 9

    let request: ServerRequest
    /// Through the empty line.
    let bytes: Int
    let bodyBytes: Int

    /// nil unless the input starts with such a head, in the strictest form of RFC 9112.
    init?(_ input: UnsafeRawBufferPointer, fieldsMax: Int) {
        var offset: Int = 0
        guard let first = Self.line(in: input, at: &offset), var request = Self.request(line: first)
        else { return nil }
        request.headers.reserveCapacity(8)
        var (count, length): (Int, Int?) = (0, nil)
        while true {
            guard let line = Self.line(in: input, at: &offset) else { return nil }
            if line.isEmpty { break }
            count += 1
            guard count < fieldsMax, let field = MessageHeaders.Field(line: line) else {
                return nil
            }
            let name: MessageHeaders.Name = field.name
            if name == .contentLength {
                guard length == nil, field.value.utf8.count <= Self.lengthDigitsMax,
                    field.value.utf8.allSatisfy({ $0 &- 0x30 < 10 })
                else { return nil }
                length = field.value.utf8.reduce(0) { (sum: Int, digit: UInt8) -> Int in
                    sum * 10 + Int(digit - 0x30)
                }
            } else if name == .connection {
                guard field.value == "keep-alive" || field.value == "Keep-Alive" else { return nil }
            } else if name == .transferEncoding || name == Self.upgrade {
                return nil
            } else if name == Self.proxyConnection {
                return nil
            }
            if request.authority == nil, name == .host {
                request.authority = field.value
            } else {
                request.headers.append(field)
            }
        }
        (self.request, bytes, bodyBytes) = (request, offset, length ?? 0)
    }

    /// The bytes before the next line feed, which must follow a carriage return. `offset` moves behind both.
    private static func line(in input: UnsafeRawBufferPointer, at offset: inout Int)
        -> UnsafeRawBufferPointer?
    {
        guard offset < input.count, let base = input.baseAddress,
            let feed = memchr(base + offset, 0x0A, input.count - offset)
        else { return nil }
        let end: Int = base.distance(to: UnsafeRawPointer(feed))
        guard end > offset, input[end - 1] == 0x0D else { return nil }
        let line = UnsafeRawBufferPointer(start: base + offset, count: end - 1 - offset)
        offset = end + 1
        return line
    }

    private static func request(line: UnsafeRawBufferPointer) -> ServerRequest? {
        let end: Int = line.count - version.utf8CodeUnitCount
        guard let space = line.firstIndex(of: 0x20), space + 1 < end,
            line[space + 1] == UInt8(ascii: "/"), let base = line.baseAddress,
            memcmp(base + end, version.utf8Start, version.utf8CodeUnitCount) == 0
        else { return nil }
        let target = UnsafeRawBufferPointer(rebasing: line[(space + 1)..<end])
        guard target.allSatisfy({ $0 > 0x20 && $0 < 0x7F && $0 != UInt8(ascii: "#") }) else {
            return nil
        }
        let method = String(
            decoding: UnsafeRawBufferPointer(rebasing: line[..<space]), as: UTF8.self)
        switch method {
        case "GET", "POST", "PUT", "PATCH", "DELETE", "HEAD":
            return ServerRequest(
                method: method, target: String(decoding: target, as: UTF8.self), authority: nil)
        default: return nil
        }
    }
}
