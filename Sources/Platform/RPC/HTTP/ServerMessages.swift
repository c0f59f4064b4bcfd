import NIOCore
import NIOHTTP1

/// The head of an HTTP request.
package struct ServerRequest: Equatable, Sendable {
    /// In capitals.
    package var method: String
    /// The path and the query, percent-encoded as they were sent.
    package var target: String
    /// The first `Host`, which is not among the headers.
    package var authority: String?
    package var headers: MessageHeaders

    package init(
        method: String, target: String, authority: String?,
        headers: MessageHeaders = MessageHeaders()
    ) {
        (self.method, self.target, self.authority, self.headers) = (
            method, target, authority, headers
        )
    }

    init(_ head: HTTPRequestHead) {
        self.init(method: head.method.rawValue, target: head.uri, authority: nil)
        if target.utf8.first != UInt8(ascii: "/") { target = Self.originForm(of: target) }
        headers.reserveCapacity(head.headers.count)
        for (text, value) in head.headers {
            // The parsers let only tokens through.
            guard let name = MessageHeaders.Name(text) else { continue }
            if authority == nil, name == .host {
                authority = MessageHeaders.cleaned(value)
            } else {
                headers.append(name, value)
            }
        }
    }

    /// A server must accept a whole URL as the target (RFC 9112 §3.2.2).
    private static func originForm(of target: String) -> String {
        let afterScheme: Substring.UTF8View = target.utf8.drop { $0 != UInt8(ascii: ":") }
        guard afterScheme.starts(with: "://".utf8) else { return target }
        let rest: Substring.UTF8View = afterScheme.dropFirst(3).prefix { $0 != UInt8(ascii: "#") }
            .drop { $0 != UInt8(ascii: "/") && $0 != UInt8(ascii: "?") }
        return (rest.first == UInt8(ascii: "/") ? "" : "/") + String(decoding: rest, as: UTF8.self)
    }
}

/// Takes a response's body in pieces. A write returns when the transport can take another.
package protocol ResponseBodyWriter: Sendable {
    func write(_ buffer: ByteBuffer) async throws
}

package enum ResponseBody: Sendable {
    case bytes(ByteBuffer)
    /// Produced while it is sent. An error aborts the response, so that it never looks complete.
    case written(length: Int?, @Sendable (any ResponseBodyWriter) async throws -> Void)

    package var length: Int? {
        switch self {
        case .bytes(let bytes): bytes.readableBytes
        case .written(let length, _): length
        }
    }

    package func write(to writer: any ResponseBodyWriter) async throws {
        switch self {
        case .bytes(let bytes): if bytes.readableBytes > 0 { try await writer.write(bytes) }
        case .written(_, let produce): try await produce(writer)
        }
    }
}

/// Without `Content-Length` it is sent in chunks. The body of a response to HEAD is left out.
package struct ServerResponse: Sendable {
    package var status: Int
    package var headers: MessageHeaders
    package var body: ResponseBody

    /// Adds the body's length to headers that lack one.
    package init(
        status: Int, headers: consuming MessageHeaders = MessageHeaders(),
        body: ResponseBody = .bytes(ByteBuffer())
    ) {
        if let length = body.length, !headers.contains(.contentLength) {
            headers.append(.contentLength, String(length))
        }
        (self.status, self.body) = (status, body)
        self.headers = headers
    }
}
