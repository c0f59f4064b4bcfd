import Testing

/// Where a request ends, and whether its connection serves another.
extension HTTPServiceTests {
    /// Each is `bytes -> responses`, where `|` is CRLF and `<9*a>` repeats a text. A request for `/next` follows the bytes,
    /// and must be served exactly if the end of the request before it is certain and the connection persists.
    static let conversations: [String] = persistence + lengths + chunks + unreadBodies + heads

    private static let post: String = "POST /echo HTTP/1.1|"
    private static let chunked: String = post + "transfer-encoding: chunked||"
    private static let get: String = "GET /a HTTP/1.1|"

    private static let persistence: [String] = [
        "\(get)| -> /a /next",
        "\(get)|\(get)|\(get)| -> /a /a /a /next",
        "HEAD /a HTTP/1.1|| -> 200 /next",
        "HEAD /stream HTTP/1.1|| -> 200 /next",
        "GET /204 HTTP/1.1|| -> 204 /next",
        "GET /304 HTTP/1.1|| -> 304 /next",
        "GET /a HTTP/1.0|| -> /a",
        "GET /a HTTP/1.0|connection: keep-alive|| -> /a /next",
        "GET /a HTTP/1.0|Connection: Keep-Alive|| -> /a /next",
        "\(get)connection: close|| -> /a",
        "\(get)Connection: Close|| -> /a",
        "\(post)connection: TE, Close|content-length: 3||abc -> 3",
        "\(get)connection: keep-alive|| -> /a /next",
        "\(get)connection: Upgrade, HTTP2-Settings|upgrade: h2c|http2-settings: AAMAAABk|| -> /a /next",
        "\(get)connection: upgrade|upgrade: a||\(get)connection: te, upgrade|upgrade: b|| -> /a /a /next",
        "\(post)connection: upgrade|upgrade: h2c|content-length: 2||ab -> 2 /next",
        "\(post)connection: upgrade|upgrade: h2c|transfer-encoding: chunked||2|ab|0|| -> 2 /next",
        "\(get)upgrade: h2c|| -> /a /next",
        "\(get)connection: upgrade|| -> /a /next",
        "\(get)connection: upgrade|upgrade:|| -> /a",
        "\(get)connection: upgrade x|upgrade: h2c|| -> /a",
        "\(get)proxy-connection: upgrade|upgrade: h2c|| -> /a",
        "CONNECT h:1 HTTP/1.1|| -> h:1",
        "\(get)|hello|| -> /a 400",
        "|\(get)| -> /a /next",
        "\(post)content-length: 3|expect: 100-continue||abc -> 100 3 /next",
        "\(post)expect: 100-continue|transfer-encoding: chunked||3|abc|0|| -> 100 3 /next",
        "\(get)|\(post)content-length: 1|expect: 100-continue||a -> /a 100 1 /next",
        "POST /echo HTTP/1.0|content-length: 3|expect: 100-continue||abc -> 3",
    ]

    private static let lengths: [String] = [
        "\(post)| -> 0 /next",
        "\(post)content-length: 0|| -> 0 /next",
        "\(post)content-length: 3||abc -> 3 /next",
        "\(post)content-length: 3||abc| -> 3 /next",
        "\(post)CONTENT-LENGTH:003 ||abc -> 3 /next",
        "\(post)content-length: 2||abc -> 2 400",
        "\(post)content-length: 99||abc -> failed",
        "\(post)content-length: 3|content-length: 3||abc -> 400",
        "\(post)content-length: 3|content-length: 1||abc -> 400",
        "\(post)content-length: x|| -> 400",
        "\(post)content-length:|| -> 400",
        "\(post)content-length: -1|| -> 400",
        "\(post)content-length: +1||a -> 400",
        "\(post)content-length: 0x1||a -> 400",
        "\(post)content-length: 1 1||a -> 400",
        "\(post)content-length: 1, 1||a -> 400",
        "\(post)content-length: <19*9>|| -> failed",
        "\(post)content-length: <30*9>|| -> 400",
        "\(post)content-length : 3||abc -> 400",
    ]

    private static let chunks: [String] = [
        "\(chunked)0|| -> 0 /next",
        "\(chunked)1|a|2|bc|0|| -> 3 /next",
        "\(chunked)A|<10*a>|0b|<11*a>|000|| -> 21 /next",
        "\(chunked)3;a=b|abc|0|A: b|| -> 3 /next",
        "\(chunked)5|0|||0|| -> 5 /next",
        "\(post)Transfer-Encoding: Chunked||1|a|0|| -> 1 /next",
        "\(chunked)x| -> failed",
        "\(chunked)-1| -> failed",
        "\(chunked)| -> failed",
        "\(chunked)<17*f>| -> failed",
        "\(chunked)2|abc|0|| -> failed",
        "\(chunked)3|abc0|| -> failed",
        "\(chunked)3\nabc\n0\n\n -> failed",
        "\(chunked)80|abc -> failed",
        "\(chunked)3|abc|0| -> failed",
        "\(post)transfer-encoding: chunked|content-length: 3||0|| -> 400",
        "\(post)content-length: 3|transfer-encoding: chunked||0|| -> 400",
        "\(post)transfer-encoding: gzip|| -> failed",
        "\(post)transfer-encoding: chunked, gzip||0|| -> 400",
        "\(post)transfer-encoding : chunked||0|| -> 400",
    ]

    private static let unreadBodies: [String] = [
        "PUT /a HTTP/1.1|content-length: 3||abc -> /a /next",
        "\(get)content-length: 3||abc -> /a /next",
        "PUT /a HTTP/1.1|content-length: 19||GET /b HTTP/1.1|| -> /a /next",
        "PUT /a HTTP/1.1|transfer-encoding: chunked||13|GET /b HTTP/1.1|||0|| -> /a /next",
        "PUT /a HTTP/1.1|transfer-encoding: chunked||x| -> /a",
        "PUT /a HTTP/1.1|content-length: 99||abc -> /a",
        "PUT /a HTTP/1.1|content-length: 3|expect: 100-continue||abc -> /a /next",
    ]

    private static let heads: [String] = [
        "\(get)cookie: <200*a>|| -> /a /next",
        "\(get)cookie: <300*a>|| -> 400",
        "\(get)a: <100*a>|b: <100*a>|c: <100*a>|| -> 400",
        "\(get)<8*a: b|>| -> /a /next",
        "\(get)<9*a: b|>| -> 400",
        "GET /<300*a> HTTP/1.1|| -> 400",
        "\(get)a: \u{DC}|| -> /a /next",
        "\(get)a:|| -> /a /next",
        "\(get)\u{DC}: a|| -> 400",
        "\(get)a: b\0c|| -> 400",
        "\(get)a: b\rc|| -> 400",
        "\(get)a b: c|| -> 400",
        "\(get)a : b|| -> 400",
        "\(get)a|| -> 400",
        "\(get): a|| -> 400",
        "\(get)a: b,| c|| -> 400",
        "GET /a HTTP/1.1\na: b\n\n -> 400",
        "GET http://h:1/a?b HTTP/1.1|| -> /a?b /next",
        "GET http://h HTTP/1.1|| -> / /next",
        "OPTIONS * HTTP/1.1|| -> * /next",
        "GET /a#b HTTP/1.1|| -> /a#b /next",
        "GET a/b HTTP/1.1|| -> 400",
        "GET /a b HTTP/1.1|| -> 400",
        "get /a HTTP/1.1|| -> 400",
        "BREW /a HTTP/1.1|| -> 400",
        "PROPFIND /a HTTP/1.1|| -> /a /next",
        "GET /a HTTP/1.2|| -> 400",
        "GET /a HTTP/2.0|| -> 400",
        "GET /a|| -> 400",
        "hello|| -> 400",
    ]

    /// Each character is one byte.
    private static func bytes(of text: Substring) -> [UInt8] {
        let parts: [Substring] = text.split(whereSeparator: "<>".contains)
        let repeated: [String] = parts.enumerated().map { index, part in
            guard index % 2 == 1, let count = Int(part.prefix { $0 != "*" }) else {
                return String(part)
            }
            return String(repeating: String(part.drop { $0 != "*" }.dropFirst()), count: count)
        }
        return repeated.joined().unicodeScalars.flatMap { scalar -> [UInt8] in
            scalar == "|" ? [0x0D, 0x0A] : [UInt8(scalar.value)]
        }
    }

    /// The body of each response, or its status if it has none. A request's body that was not received gives `failed`.
    private func responses(in text: String) -> String {
        text.split(separator: "HTTP/1.1 ").map { response -> String in
            guard let body = bodies(String(response)).first else {
                return String(response.prefix(3))
            }
            return body == "endedEarly" || body.hasPrefix("malformed") ? "failed" : body
        }.joined(separator: " ")
    }

    @Test func framingIsTheSameWholeAndByteByByte() async throws {
        try await TestServer.with([:], service: Service(headLimits: (256, 8))) { test in
            for conversation in Self.conversations {
                let sides: [Substring] = conversation.split(separator: " -> ")
                let bytes: [UInt8] = Self.bytes(of: sides[0] + "GET /next HTTP/1.1||")
                let expected = String(sides[1])
                for pieces in [[bytes], bytes.map { [$0] }] {
                    let found: String = responses(in: try await exchange(pieces, with: test))
                    #expect(
                        found == expected,
                        "\(conversation.debugDescription) in \(pieces.count) pieces")
                }
            }
        }
    }
}
