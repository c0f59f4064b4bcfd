import NIOCore

/// A response's body whose length nobody knows yet: pieces that are sent as they come, in chunks
/// (RFC 9112 §7.1). The next piece is asked for when the socket has taken the last one, so a client
/// that does not read holds one piece.
package struct HTTP1Stream: Sendable {
    /// nil ends the body. Called from one task; its cancellation means that the client has gone.
    let next: @Sendable () async -> ByteBuffer?

    package init(next: @escaping @Sendable () async -> ByteBuffer?) { self.next = next }
}
