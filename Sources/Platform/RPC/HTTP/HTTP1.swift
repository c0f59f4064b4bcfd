import NIOCore
import Synchronization

/// A whole HTTP/1.1 request.
package struct HTTP1Request: Sendable {
    /// `GET`, `POST`, … in capitals.
    package var method: String
    /// The path, without the query, as it was sent (percent-encoded).
    package var path: String
    /// What follows `?`, as it was sent; nil without `?`.
    package var query: String?
    package var headers: [(name: String, value: String)]
    package var body: ByteBuffer
    /// The client's address.
    package var peer: SocketAddress?
    /// The common name of the client's verified certificate; nil without one, or without a CA file.
    package var certificateName: String?
    /// Told when the client goes before its answer.
    package let disconnection = HTTP1Disconnection()

    package init(
        method: String, path: String, query: String? = nil,
        headers: [(name: String, value: String)] = [], body: ByteBuffer = ByteBuffer()
    ) {
        self.method = method
        self.path = path
        self.query = query
        self.headers = headers
        self.body = body
    }

    /// The first value of a header, whatever the case of its name.
    package func header(_ name: String) -> String? {
        let wanted = name.lowercased()
        return headers.first { $0.name.lowercased() == wanted }?.value
    }
}

/// A client that does not wait for its answer any more.
package final class HTTP1Disconnection: Sendable {
    private enum State {
        case connected((@Sendable () -> Void)?)
        case gone
    }
    private let state = Mutex(State.connected(nil))

    /// Has `body` called when the client goes, on its event loop, or at once if it has gone. One per
    /// request: a later one replaces it.
    package func onDisconnect(_ body: @escaping @Sendable () -> Void) {
        let hasGone = state.withLock { state in
            if case .gone = state { return true }
            state = .connected(body)
            return false
        }
        if hasGone { body() }
    }

    func happened() {
        let body: (@Sendable () -> Void)? = state.withLock { state in
            defer { state = .gone }
            if case .connected(let body) = state { return body }
            return nil
        }
        body?()
    }
}

/// A whole HTTP/1.1 response. `content-length`, `connection` and `date` need not be given.
package struct HTTP1Response: Sendable {
    package var status: Int
    package var headers: [(name: String, value: String)]
    package var body: ByteBuffer
    /// Follows `body`.
    package var stream: HTTP1Stream?

    package init(
        status: Int, headers: [(name: String, value: String)] = [], body: ByteBuffer = ByteBuffer()
    ) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    package init(status: Int, contentType: String, _ text: String) {
        self.init(
            status: status, headers: [("content-type", contentType)], body: ByteBuffer(string: text)
        )
    }
}

/// Answers an HTTP/1.1 request. Called on the connection's event loop, so it must not block.
/// `respond` may be called from any thread, once; a second call is ignored.
package typealias HTTP1Handler =
    @Sendable (
        _ request: HTTP1Request, _ respond: @escaping @Sendable (HTTP1Response) -> Void
    ) -> Void
