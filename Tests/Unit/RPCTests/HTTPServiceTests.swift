import NIOCore
import NIOPosix
import Primitives
import RPC
import Testing

/// A port that has only an `HTTPService`. Tests/Process/FHIR/http2_test.py covers HTTP/2 with real clients.
@Suite(.timeLimit(.minutes(5))) struct HTTPServiceTests {
    private struct Broken: Error {}

    /// Responds from another thread. `/echo` reads the body, and the other paths leave it unread.
    struct Service: HTTPService {
        var idleTimeout: Duration = .seconds(3600)
        var headLimits: (bytes: Int, fields: Int)?

        var options: HTTPServiceOptions {
            var options = HTTPServiceOptions(idleTimeout: idleTimeout)
            options.isOnlyService = true
            options.headLimits = headLimits
            return options
        }

        func response(to refusal: HTTPRefusal) -> ServerResponse? { ServerResponse(status: 400) }

        func serve(_ exchange: ServerExchange) {
            Task { await exchange.send(await response(to: exchange)) }
        }

        private func response(to exchange: ServerExchange) async -> ServerResponse {
            let target = exchange.request.target
            var text = target
            if target == "/stream" || target == "/broken" {
                return ServerResponse(
                    status: 200,
                    body: .written(length: nil) { writer in
                        for piece in ["ab", "", "cde"] {
                            try await writer.write(ByteBuffer(string: piece))
                        }
                        if target == "/broken" { throw Broken() }
                    })
            } else if target == "/host" {
                text = exchange.request.authority ?? ""
            } else if target == "/echo" {
                let body = await withCheckedContinuation { continuation in
                    let isAwaited: Bool = exchange.request.headers.contains(.expect)
                    exchange.receiveBody(bytesMax: 300_000, isAwaited: isAwaited, within: nil) {
                        continuation.resume(returning: $0)
                    }
                }
                switch body {
                case .success(let bytes): text = String(bytes.readableBytes)
                case .failure(let failure): text = "\(failure)"
                }
            }
            var headers = MessageHeaders()
            headers[MessageHeaders.Name("x-note")!] = " a\r\nx-added: b "
            return ServerResponse(
                status: ["/204": 204, "/304": 304][target] ?? 200, headers: headers,
                body: .bytes(ByteBuffer(string: "<\(text)>")))
        }
    }

    /// Sends the pieces, shuts down the sending side, and reads until the server closes.
    private func exchange(_ pieces: String...) async throws -> String {
        try await exchange(pieces: pieces.map { Array($0.utf8) })
    }

    private func exchange(pieces: [[UInt8]]) async throws -> String {
        try await TestServer.with([:], service: Service()) { try await exchange(pieces, with: $0) }
    }

    func exchange(_ pieces: [[UInt8]], with test: TestServer) async throws -> String {
        let raw = try await RawTCPClient.connect(to: test)
        for piece in pieces { await raw.send(piece) }
        try? await raw.channel.close(mode: .output).get()
        return await raw.untilClosed
    }

    func bodies(_ text: String) -> [String] {
        text.split(separator: "<").dropFirst().map { String($0.prefix { $0 != ">" }) }
    }

    @Test(arguments: 0..<8 as Range<UInt64>)
    func pipelinedRequestsAreServedInOrderHoweverTheyAreCut(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        var (text, expected) = ("", [String]())
        for number in 0..<20 {
            let count = [0, 1, 700, 70_000, 200_000, 300_001].randomElement(using: &random)!
            let (body, isRead) = (String(repeating: "x", count: count), Bool.random(using: &random))
            text += "POST \(isRead ? "/echo" : "/\(number)") HTTP/1.1\r\n"
            text +=
                count > 0 && Bool.random(using: &random)
                ? "transfer-encoding: chunked\r\n\r\n\(String(count, radix: 16))\r\n\(body)\r\n0\r\n\r\n"
                : "content-length: \(count)\r\n\r\n\(body)"
            expected.append(!isRead ? "/\(number)" : count > 300_000 ? "tooLarge" : "\(count)")
        }
        let bytes = Array(text.utf8)
        let cuts =
            [0] + (0..<40).map { _ in Int.random(in: bytes.indices, using: &random) }.sorted()
        let pieces = zip(cuts, cuts.dropFirst() + [bytes.count]).map { Array(bytes[$0..<$1]) }
        #expect(bodies(try await exchange(pieces: pieces)) == expected)
    }

    @Test func aBodyThatIsCutShortIsNotDelivered() async throws {
        let response = try await exchange("POST /echo HTTP/1.1\r\ncontent-length: 5\r\n\r\nabc")
        #expect(bodies(response) == ["endedEarly"])
    }

    @Test func aStreamIsChunkedUnlessTheClientIsOld() async throws {
        let chunked = try await exchange("GET /stream HTTP/1.1\r\n\r\n")
        #expect(chunked.hasSuffix("\r\n\r\n2\r\nab\r\n3\r\ncde\r\n0\r\n\r\n"))
        let old = try await exchange("GET /stream HTTP/1.0\r\nconnection: keep-alive\r\n\r\n")
        #expect(old.hasSuffix("connection: close\r\n\r\nabcde"))
        let head = try await exchange("HEAD /stream HTTP/1.1\r\n\r\n")
        #expect(head.hasSuffix("transfer-encoding: chunked\r\n\r\n"))
    }

    @Test func aFailedStreamDoesNotLookComplete() async throws {
        let response = try await exchange("GET /broken HTTP/1.1\r\n\r\nGET /next HTTP/1.1\r\n\r\n")
        #expect(response.hasSuffix("3\r\ncde\r\n"))
    }

    @Test func theHostHasNoSurroundingSpace() async throws {
        #expect(
            bodies(try await exchange("GET /host HTTP/1.1\r\nHOST: \th:1 \t\r\n\r\n")) == ["h:1"])
    }

    @Test func aValueCannotAddAHeader() async throws {
        #expect(try await exchange("GET / HTTP/1.1\r\n\r\n").contains("x-note: a  x-added: b\r\n"))
    }

    @Test(arguments: [
        ("http://h:1/a?b=c://d", "/a?b=c://d"), ("http://h", "/"), ("https://h?q", "/?q"),
        ("/a://b/c", "/a://b/c"),
    ])
    func aWholeURLIsReducedToItsPath(target: String, path: String) async throws {
        #expect(bodies(try await exchange("GET \(target) HTTP/1.1\r\n\r\n")) == [path])
    }

    @Test func anIdleHTTP2StreamIsResetAndItsConnectionEnds() async throws {
        let settings: [UInt8] = [0, 0, 0, 4, 0, 0, 0, 0, 0]
        // POST http://h/echo, whose body never follows.
        var block: [UInt8] = [0x83, 0x86, 0x01, 1, UInt8(ascii: "h"), 0x04, 5]
        block += "/echo".utf8
        let header: [UInt8] = [0, 0, UInt8(block.count), 1, 4, 0, 0, 0, 1]
        let preface: [UInt8] = Array("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".utf8)
        let service = Service(idleTimeout: .milliseconds(50))
        let response: String = try await TestServer.with([:], service: service) { test in
            let raw = try await RawTCPClient.connect(to: test)
            await raw.send(Array([preface, settings, header, block].joined()))
            return await raw.untilClosed
        }
        let reset: [UInt8] = [0, 0, 4, 3, 0, 0, 0, 0, 1]
        #expect(Array(response.utf8).firstRange(of: reset) != nil)
    }

    @Test func headersAreFoundWithoutRegardToCase() throws {
        var headers = MessageHeaders()
        // These two names have the same hash.
        for (name, value) in [("X-^", "1"), ("x-~", "2"), ("x-^", "3")] {
            headers.append(try #require(MessageHeaders.Name(name)), value)
        }
        #expect(headers[try #require(MessageHeaders.Name("x-^"))] == "1, 3")
        let tokens = (UInt8(0)...255).filter {
            MessageHeaders.Name(String(Unicode.Scalar($0))) != nil
        }
        #expect(
            String(decoding: tokens, as: UTF8.self)
                == "!#$%&'*+-.0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZ^_`abcdefghijklmnopqrstuvwxyz|~")
    }
}
