import NIOCore
import NIOHTTP1
import ResourceLimits

/// One HTTP request and its response. What a service may use is `package`, and safe on any thread. The rest belongs to
/// the connection and is touched on its event loop only.
package final class ServerExchange: @unchecked Sendable {
    package typealias BodyCompletion = @Sendable (Result<ByteBuffer, BodyFailure>) -> Void

    struct BodyReader {
        var bytesMax: Int
        var isPiece: Bool
        var timer: Scheduled<Void>?
        var completion: BodyCompletion
    }

    package let request: ServerRequest
    package let eventLoop: any EventLoop
    package var peer: SocketAddress? { connection.peer }
    /// The common name of the client's verified certificate; nil without one, or without a CA file.
    package var certificateName: String? { connection.certificateName }
    /// The client has gone. Read it on the event loop only.
    package var isAbandoned: Bool { hasDisconnected }

    let version: HTTPVersion
    private let connection: HTTPConnection

    var keepsAlive: Bool
    /// The bytes that the service has not taken.
    var body: ByteBuffer?
    var bodyFailure: BodyFailure?
    var reader: BodyReader?
    /// The request's last byte has arrived, or never will.
    var hasEnded: Bool = false
    /// Further bytes of the body are dropped.
    var discardsBody: Bool = false
    var framing: ResponseFraming?
    var isResponseComplete: Bool = false
    var hasDisconnected: Bool = false
    var disconnected: (@Sendable () -> Void)?

    init(_ head: HTTPRequestHead, on connection: HTTPConnection) {
        (request, version, keepsAlive) = (ServerRequest(head), head.version, head.isKeepAlive)
        (self.connection, eventLoop) = (connection, connection.eventLoop)
    }

    /// Reads the whole body, which is reserved in the server's memory budget until then. Call it once.
    ///
    /// - Parameters:
    ///   - isPiece: reads only the next `bytesMax` bytes, or fewer at the end. Call it again for the following ones.
    ///   - isAwaited: the client waits for `100 Continue`.
    ///   - completion: called on the event loop.
    package func receiveBody(
        bytesMax: Int, isPiece: Bool = false, isAwaited: Bool, within time: Duration?,
        completion: @escaping BodyCompletion
    ) {
        onLoop { [self] in
            connection.receiveBody(
                of: self, BodyReader(bytesMax: bytesMax, isPiece: isPiece, completion: completion),
                isAwaited: isAwaited, within: time)
        }
    }

    /// Has `body` called on the event loop when the client goes away, or has gone. A later one replaces it.
    package func onDisconnect(_ body: (@Sendable () -> Void)?) {
        onLoop { [self] in connection.watch(self, body) }
    }

    /// Ends the response so that it does not look complete.
    package func abort() {
        onLoop { [self] in connection.abort(self) }
    }

    /// Sends a response whose body is in memory, without waiting for the client. A second response is ignored.
    package func send(status: Int, headers: MessageHeaders, body: ByteBuffer) {
        onLoop { [self] in connection.respond(to: self, status, headers, body) }
    }

    /// Returns when the body has been produced.
    package func send(_ response: ServerResponse) async {
        if case .bytes(let bytes) = response.body {
            return send(status: response.status, headers: response.headers, body: bytes)
        }
        do {
            let hasBody: Bool = try await eventLoop.submit { [self] in
                try connection.begin(self, response.status, response.headers)
            }.get()
            if hasBody { try await response.body.write(to: Writer(exchange: self)) }
            onLoop { [self] in connection.end(self) }
        } catch {
            abort()
        }
    }

    private struct Writer: ResponseBodyWriter {
        let exchange: ServerExchange

        func write(_ buffer: ByteBuffer) async throws {
            try await exchange.eventLoop.flatSubmit {
                exchange.connection.write(buffer, of: exchange)
            }.get()
        }
    }

    @inline(__always)
    private func onLoop(_ body: @escaping @Sendable () -> Void) {
        if eventLoop.inEventLoop { body() } else { eventLoop.execute(body) }
    }
}
