import NIOCore
import NIOHTTP1
import ResourceLimits

/// How the end of a response's body is marked (RFC 9112 §6.3).
enum ResponseFraming {
    case noBody, chunks
    /// By its length, or by the end of the stream or connection.
    case plain
}

extension HTTPConnection {
    /// A longer body follows the head as it is, instead of being copied behind it.
    private static let copiedBytesMax: Int = 16 << 10

    func sendContinue(for exchange: ServerExchange) {
        // HTTP/1.0 has no interim responses (RFC 9110 §10.1.1).
        guard exchange === current, exchange.version != .http1_0 else { return }
        if isStream {
            write(.head(HTTPResponseHead(version: .http2, status: .continue)))
        } else {
            write(ByteBuffer(staticString: "HTTP/1.1 100 Continue\r\n\r\n"))
        }
        context?.flush()
    }

    func respond(
        to exchange: ServerExchange, _ status: Int, _ headers: MessageHeaders, _ body: ByteBuffer
    ) {
        guard exchange === current, exchange.framing == nil else { return }
        let copied: Int = body.readableBytes <= Self.copiedBytesMax ? body.readableBytes : 0
        var rest: ByteBuffer = body
        if var head = head(of: exchange, status, headers, followedBy: copied) {
            if exchange.framing == .plain, copied > 0 { head.writeBuffer(&rest) }
            write(head)
        }
        if exchange.framing != .noBody {
            if isStream { reserveUntilClosed(rest.readableBytes) }
            write(body: rest, of: exchange, promise: nil)
        }
        end(exchange)
    }

    /// A client can withhold the flow-control windows of all its streams. Eviction resets the stream.
    private func reserveUntilClosed(_ count: Int) {
        guard count >= MemoryReservation.unitBytes, let stream = context?.channel else { return }
        let sending = MemoryReservation(.sending, in: port.memory) { stream.abort() }
        sending.forceResize(to: count)
        stream.closeFuture.whenComplete { _ in sending.forceResize(to: 0) }
    }

    /// Sends the head of a response whose body is produced later.
    ///
    /// - Returns: false if it must have no body.
    func begin(_ exchange: ServerExchange, _ status: Int, _ headers: MessageHeaders) throws -> Bool
    {
        guard exchange === current, exchange.framing == nil else {
            throw ChannelError.ioOnClosedChannel
        }
        if let head = head(of: exchange, status, headers, followedBy: 0) { write(head) }
        context?.flush()
        discardBody(of: exchange)
        return exchange.framing != .noBody
    }

    /// Succeeds when the socket has taken the bytes.
    func write(_ bytes: ByteBuffer, of exchange: ServerExchange) -> EventLoopFuture<Void> {
        guard exchange === current else {
            return eventLoop.makeFailedFuture(ChannelError.ioOnClosedChannel)
        }
        let promise: EventLoopPromise<Void> = eventLoop.makePromise()
        awaitedBytes = bytes.readableBytes
        write(body: bytes, of: exchange, promise: promise)
        context?.flush()
        return promise.futureResult.map { self.noteProgress() }
    }

    func end(_ exchange: ServerExchange) {
        guard exchange === current else { return }
        if isStream {
            write(.end(nil))
        } else if exchange.framing == .chunks {
            write(ByteBuffer(staticString: "0\r\n\r\n"))
        }
        context?.flush()
        exchange.isResponseComplete = true
        discardBody(of: exchange)
        settle(exchange)
    }

    /// Decides the framing, and whether the connection stays open.
    ///
    /// - Returns: the bytes of an HTTP/1.x head, which the caller writes. An HTTP/2 head has been written.
    private func head(
        of exchange: ServerExchange, _ code: Int, _ headers: MessageHeaders, followedBy more: Int
    ) -> ByteBuffer? {
        let status = HTTPResponseStatus(statusCode: code)
        let (mayHaveBody, isOld): (Bool, Bool) = (
            code != 204 && code != 304, exchange.version == .http1_0
        )
        let lacksLength: Bool = mayHaveBody && !headers.contains(.contentLength)
        let isChunked: Bool = lacksLength && !isOld && !isStream
        let hasBody: Bool = mayHaveBody && exchange.request.method != "HEAD"
        let connection: String? = headers[.connection]
        exchange.framing = !hasBody ? .noBody : isChunked ? .chunks : .plain
        if connection == "close" || isDraining || lacksLength && isOld || port.isShuttingDown() {
            exchange.keepsAlive = false
        }
        if isStream {
            var fields = HTTPHeaders()
            for field in headers.fields where mayHaveBody || field.name != .contentLength {
                fields.add(name: field.name.text, value: field.value)
            }
            write(.head(HTTPResponseHead(version: .http2, status: status, headers: fields)))
            if port.isShuttingDown() {
                context?.channel.parent?.pipeline
                    .fireUserInboundEventTriggered(ChannelShouldQuiesceEvent())
            }
            return nil
        }
        var head: ByteBuffer = ByteBufferAllocator().buffer(capacity: 512 + more)
        if code == 200 {
            head.writeStaticString("HTTP/1.1 200 OK\r\n")
        } else {
            head.writeString("HTTP/1.1 \(code) \(status.reasonPhrase)\r\n")
        }
        for field in headers.fields where mayHaveBody || field.name != .contentLength {
            head.write(field)
        }
        if isChunked { head.writeStaticString("transfer-encoding: chunked\r\n") }
        if connection == nil, !exchange.keepsAlive {
            head.writeStaticString("connection: close\r\n")
        } else if connection == nil, isOld || !port.isOnlyService {
            // It is the default in HTTP/1.1, but clients of the client port may rely on the field.
            head.writeStaticString("connection: keep-alive\r\n")
        }
        head.writeStaticString("\r\n")
        return head
    }

    private func write(
        body: ByteBuffer, of exchange: ServerExchange, promise: EventLoopPromise<Void>?
    ) {
        // An empty chunk would end the body.
        guard body.readableBytes > 0 else { return promise?.succeed() ?? () }
        if isStream { return write(.body(.byteBuffer(body)), promise: promise) }
        guard exchange.framing == .chunks else { return write(body, promise: promise) }
        write(ByteBuffer(string: String(body.readableBytes, radix: 16) + "\r\n"))
        write(body)
        write(ByteBuffer(staticString: "\r\n"), promise: promise)
    }

    private func write(_ bytes: ByteBuffer, promise: EventLoopPromise<Void>? = nil) {
        guard let context else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        context.write(NIOAny(bytes), promise: promise)
    }

    private func write(_ part: HTTPServerResponsePart, promise: EventLoopPromise<Void>? = nil) {
        guard let context else { return promise?.fail(ChannelError.ioOnClosedChannel) ?? () }
        context.write(NIOAny(part), promise: promise)
    }
}

extension ByteBuffer {
    fileprivate mutating func write(_ field: MessageHeaders.Field) {
        var (name, value): (String, String) = (field.name.text, field.value)
        let (split, count): (Int, Int) = (name.utf8.count, name.utf8.count + value.utf8.count + 4)
        writeWithUnsafeMutableBytes(minimumWritableBytes: count) { line in
            name.withUTF8 { line.copyMemory(from: UnsafeRawBufferPointer($0)) }
            (line[split], line[split + 1]) = (UInt8(ascii: ":"), UInt8(ascii: " "))
            value.withUTF8 {
                UnsafeMutableRawBufferPointer(rebasing: line[(split + 2)...])
                    .copyMemory(from: UnsafeRawBufferPointer($0))
            }
            (line[count - 2], line[count - 1]) = (0x0D, 0x0A)
            return count
        }
    }
}
