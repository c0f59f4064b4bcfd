import Primitives
import Testing

@testable import RPC

extension HTTPServiceTests {
    private static let fieldLines: [String] = [
        "Host: h", "host:other", "X-A: 1", "x-a:  2, 3", "X-B: a\tb", "X-C: caf\u{E9}",
        "Connection: keep-alive", "Content-Length: 3", "content-length: 003",
    ]
    private static let oddFieldLines: [String] = [
        "X-A : 1", " folded", "X-A:", "X-A: 1 ", "X-A:\t1", "X-A: a\rb", "X-A: a\nb", ": 1", "X-A",
        "Content-Length: +3", "Content-Length: 3, 3", "Content-Length: 99999999999999999999",
        "Transfer-Encoding: gzip", "Connection: close", "Upgrade: x", "Proxy-Connection: close",
    ]
    private static let oddRequestLines: [String] = [
        "GET /fields HTTP/1.0", "get /fields HTTP/1.1", "GET  /fields HTTP/1.1",
        "GET /fields a HTTP/1.1", "GET /fields#a HTTP/1.1", "GET http://h/fields HTTP/1.1",
        "GET /fields HTTP/1.1 ", "GET HTTP/1.1", "",
    ]

    private func plainOrOddRequest(_ random: inout SeededGenerator) -> String {
        let method: String = ["GET", "POST", "PUT", "DELETE"].randomElement(using: &random) ?? ""
        // `bodies` splits at angle brackets.
        let marks: [Character] = Array("!\"$%&'()*+,-./:;=?@[\\]^_`{|}~")
        let tail = String(marks.shuffled(using: &random).prefix(4))
        var lines: [String] = ["\(method) /fields\(tail) HTTP/1.1"]
        lines.append(contentsOf: Self.fieldLines.shuffled(using: &random).prefix(3))
        switch Int.random(in: 0..<4, using: &random) {
        case 0: lines[0] = Self.oddRequestLines.randomElement(using: &random) ?? ""
        case 1: lines.append(Self.oddFieldLines.randomElement(using: &random) ?? "")
        default: break
        }
        let hasBody: Bool = lines.contains { $0.lowercased().hasPrefix("content-length") }
        return lines.joined(separator: "\r\n") + "\r\n\r\n" + (hasBody ? "abc" : "")
    }

    @Test(arguments: 0..<4 as Range<UInt64>)
    func plainRequestsAreReadAsTheDecoderReadsThem(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let requests: [[UInt8]] = (0..<30).map { _ in
            Array((plainOrOddRequest(&random) + "GET /next HTTP/1.1\r\n\r\n").utf8)
        }
        let plain: Int = requests.count { request in
            request.withUnsafeBytes { PlainHead($0, fieldsMax: 100) != nil }
        }
        #expect(plain >= 5 && plain < requests.count)
        // The decoder reads everything behind this request.
        let chunked = Array("POST /a HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n0\r\n\r\n".utf8)
        try await TestServer.with([:], service: Service()) { test in
            for request in requests {
                let alone: [String] = bodies(try await exchange([request], with: test))
                let behind: [String] = bodies(try await exchange([chunked + request], with: test))
                #expect(["/a"] + alone == behind, "\(String(decoding: request, as: UTF8.self))")
            }
        }
    }
}
