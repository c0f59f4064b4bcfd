import NIOHTTP1

extension HTTPParserError {
    /// The body of the 400 response; nil if the client has ended the connection and awaits none.
    package var explanation: String? {
        switch self {
        case .closedConnection, .invalidEOFState: nil
        // NIO's defaults. It does not report which of them was exceeded.
        case .headerOverflow:
            "the URL or the headers are too large: the limits are 80 KiB for the URL or one header, and 256 headers"
        case .invalidMethod:
            "malformed HTTP request: it does not start with a known method, such as GET"
        case .invalidURL, .invalidConstant:
            "malformed HTTP request: invalid request line; percent-encode spaces and control characters in the URL"
        case .invalidVersion: "malformed HTTP request: unsupported version; use HTTP/1.1"
        case .invalidHeaderToken: "malformed HTTP request: a header has an invalid character"
        case .invalidContentLength, .unexpectedContentLength:
            "malformed HTTP request: send one Content-Length with a number, or else Transfer-Encoding"
        case .invalidChunkSize: "malformed HTTP request: a chunk's size is not a hexadecimal number"
        default:
            "malformed HTTP request: check the request line, Transfer-Encoding, and that lines end with CRLF"
        }
    }
}
