import NIOCore
import NIOHTTP1

/// Serves the requests of a port that are not gRPC.
package protocol HTTPService: Sendable {
    var options: HTTPServiceOptions { get }

    /// Called on the connection's event loop with the head of a request, so it must not block.
    func serve(_ exchange: ServerExchange)

    /// The response to a request that `serve` never gets; nil closes the connection without one.
    func response(to refusal: HTTPRefusal) -> ServerResponse?
}

package struct HTTPServiceOptions: Sendable {
    /// A connection is closed when the server has waited this long for its client to send some of a body, and after
    /// at most twice as long if the client reads too little of a response.
    package var idleTimeout: Duration
    /// How long the rest of a request is read and discarded before its connection is closed. Closing over unread bytes
    /// would reset the connection, and the client might never see the response (RFC 9112 §9.6).
    package var lingerTime: Duration = .seconds(5)
    /// Of the URL and the headers together, and the number of headers. nil takes NIO's limits.
    package var headLimits: (bytes: Int, fields: Int)?
    /// The port has no gRPC. The service then gets the HTTP/2 requests too, and those of a client that has shut down
    /// its sending side.
    package var isOnlyService: Bool = false

    package init(idleTimeout: Duration) { self.idleTimeout = idleTimeout }
}

package enum HTTPRefusal: Sendable {
    /// `requestLineBytes` tells a long URL from large headers, for which the parser has one error.
    case malformed(HTTPParserError, requestLineBytes: Int)
    case connectionLimit(String)
}

/// Why a request's body was not received.
package enum BodyFailure: Error, Equatable, Sendable {
    case tooLarge
    case tooSlow
    /// The memory budget refused or evicted it.
    case outOfMemory
    case malformed(HTTPParserError)
    case endedEarly
}
