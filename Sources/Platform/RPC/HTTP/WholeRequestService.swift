import NIOCore
import NIOHTTP1
import ResourceLimits
import Synchronization

/// Receives each request's body, within one limit, and then calls an `HTTP1Handler`.
struct WholeRequestService: HTTPService {
    /// A response is written in slices, so that the memory budget sees the client's progress.
    private static let sliceBytes: Int = 64 << 10
    private static let cacheControl: MessageHeaders.Name = MessageHeaders.Name("cache-control")!
    private static let contentLength: MessageHeaders.Name = MessageHeaders.Name("content-length")!

    let options: HTTPServiceOptions
    private let handler: HTTP1Handler?
    private let memory: MemoryBudget
    private let bodyBytesMax: Int
    private let bodyTimeout: Duration
    private let responseBytesGuaranteed: Int

    init(_ handler: HTTP1Handler?, settings: RPCServerSettings) {
        options = HTTPServiceOptions(idleTimeout: settings.http1IdleTimeout)
        (self.handler, memory) = (handler, settings.memory)
        (bodyBytesMax, bodyTimeout) = (settings.http1BodyBytesMax, settings.requestTimeout)
        responseBytesGuaranteed = settings.responseBytesGuaranteed
    }

    func response(to refusal: HTTPRefusal) -> ServerResponse? {
        let response: HTTP1Response? =
            switch refusal {
            case .malformed(let error, _): self.response(to: .malformed(error))
            case .connectionLimit(let cause): Self.retryLater(503, cause)
            }
        return response.map {
            ServerResponse(status: $0.status, headers: Self.headers(of: $0), body: .bytes($0.body))
        }
    }

    func serve(_ exchange: ServerExchange) {
        let headers: MessageHeaders = exchange.request.headers
        // The decoder has checked the digits, so only an overflow fails here.
        if let length = headers[.contentLength], Int(length) ?? .max > bodyBytesMax {
            return refuse(exchange, response(to: .tooLarge))
        }
        let expectation = HTTPExpectation(headers.values(of: .expect))
        guard expectation != .unsupported else {
            return refuse(exchange, Self.text(417, HTTPExpectation.unsupportedMessage))
        }
        exchange.receiveBody(
            bytesMax: bodyBytesMax, isAwaited: expectation == .continueFirst, within: bodyTimeout
        ) {
            switch $0 {
            case .success(let body): call(exchange, body)
            case .failure(let failure): refuse(exchange, response(to: failure))
            }
        }
    }

    private func call(_ exchange: ServerExchange, _ body: ByteBuffer) {
        let head: ServerRequest = exchange.request
        let mark: String.Index? = head.target.utf8.firstIndex(of: UInt8(ascii: "?"))
        var request = HTTP1Request(
            method: head.method, path: mark.map { String(head.target[..<$0]) } ?? head.target,
            query: mark.map { String(head.target[head.target.utf8.index(after: $0)...]) },
            headers: (head.authority.map { [("host", $0)] } ?? [])
                + head.headers.fields.map { ($0.name.text, $0.value) }, body: body)
        (request.peer, request.certificateName) = (exchange.peer, exchange.certificateName)
        let disconnection: HTTP1Disconnection = request.disconnection
        guard let handler else {
            return send(Self.text(404, "this port serves only gRPC"), exchange, disconnection)
        }
        exchange.onDisconnect { disconnection.happened() }
        let processing = MemoryReservation(.processing, in: memory)
        processing.forceResize(to: body.readableBytes)
        let once = Once()
        handler(request) { response in
            guard once.first() else { return }
            processing.forceResize(to: 0)
            send(response, exchange, disconnection)
        }
    }

    private func send(
        _ response: HTTP1Response, _ exchange: ServerExchange, _ disconnection: HTTP1Disconnection
    ) {
        let (headers, count): (MessageHeaders, Int) = (
            Self.headers(of: response), response.body.readableBytes
        )
        if response.stream == nil, count < MemoryReservation.unitBytes {
            return exchange.send(status: response.status, headers: headers, body: response.body)
        }
        let sending = MemoryReservation(.sending, in: memory) { exchange.abort() }
        guard reserve(count, in: sending) else {
            let cause: String =
                "a response of \(count) bytes was dropped: \(memory.exhaustedMessage)"
            return send(Self.retryLater(503, cause), exchange, disconnection)
        }
        let body = ResponseBody.written(length: nil) { writer in
            try await Self.write(response.body, to: writer, sending)
            while let piece = await response.stream?.next() {
                // A stream whose piece does not fit into the memory budget is cut off.
                guard reserve(piece.readableBytes, in: sending) else { throw CancellationError() }
                try await Self.write(piece, to: writer, sending)
            }
        }
        let task = Task {
            await exchange.send(
                ServerResponse(status: response.status, headers: headers, body: body))
            sending.forceResize(to: 0)
        }
        if response.stream != nil { disconnection.onDisconnect { task.cancel() } }
    }

    private func reserve(_ count: Int, in sending: MemoryReservation) -> Bool {
        guard count <= responseBytesGuaranteed else { return sending.resize(to: count) }
        sending.forceResize(to: count)
        return true
    }

    private static func write(
        _ bytes: ByteBuffer, to writer: any ResponseBodyWriter, _ sending: MemoryReservation
    ) async throws {
        var rest: ByteBuffer = bytes
        while rest.readableBytes > 0,
            let slice = rest.readSlice(length: min(sliceBytes, rest.readableBytes))
        {
            try await writer.write(slice)
            sending.recordProgress()
        }
        sending.forceResize(to: 0)
    }

    /// Responds without the body, and ends the connection.
    private func refuse(_ exchange: ServerExchange, _ response: HTTP1Response?) {
        guard var response else { return exchange.abort() }
        response.headers.append(("connection", "close"))
        exchange.send(
            status: response.status, headers: Self.headers(of: response), body: response.body)
    }

    private func response(to failure: BodyFailure) -> HTTP1Response? {
        switch failure {
        case .tooLarge: Self.text(413, "the body is larger than \(bodyBytesMax) bytes")
        case .outOfMemory: Self.retryLater(429, memory.exhaustedMessage)
        case .malformed(let error): error.explanation.map { Self.text(400, $0) }
        case .tooSlow, .endedEarly: nil
        }
    }

    private static func headers(of response: HTTP1Response) -> MessageHeaders {
        var headers = MessageHeaders()
        for (text, value) in response.headers {
            if let name = MessageHeaders.Name(text) { headers.append(name, value) }
        }
        if response.stream == nil { headers[contentLength] = String(response.body.readableBytes) }
        // Any route may return records, so no cache may keep a response (RFC 9111 §5.2.2.5).
        headers[cacheControl] = "no-store"
        return headers
    }

    private static func text(_ status: Int, _ line: String) -> HTTP1Response {
        HTTP1Response(status: status, contentType: "text/plain", line + "\n")
    }

    private static func retryLater(_ status: Int, _ cause: String) -> HTTP1Response {
        var response: HTTP1Response = text(status, cause)
        response.headers.append(("retry-after", "1"))
        return response
    }

    /// Lets the first of several callers through.
    private final class Once: Sendable {
        private let taken: Atomic<Bool> = Atomic(false)

        func first() -> Bool { !taken.exchange(true, ordering: .acquiringAndReleasing) }
    }
}
