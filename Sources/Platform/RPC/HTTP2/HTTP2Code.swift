/// Why a stream or a connection ends (RFC 9113 §7).
enum HTTP2Code: UInt32, Sendable {
    case noError = 0
    case protocolError = 1
    case internalError = 2
    case flowControlError = 3
    case settingsTimeout = 4
    case streamClosed = 5
    case frameSizeError = 6
    case refusedStream = 7
    case cancel = 8
    case compressionError = 9
    case connectError = 10
    case enhanceYourCalm = 11
    case inadequateSecurity = 12
    case http11Required = 13
}

/// The client broke the protocol in a way that leaves nothing on the connection to rely on: it is told
/// so with GOAWAY, and the connection is closed (RFC 9113 §5.4.1).
struct ConnectionFault: Error {
    var code: HTTP2Code
    /// For logs, and GOAWAY's debug data.
    var reason: StaticString

    init(_ code: HTTP2Code, _ reason: StaticString) {
        self.code = code
        self.reason = reason
    }
}
