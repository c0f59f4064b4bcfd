import NIOCore
import Primitives
import Testing

@testable import FHIRDatabase
@testable import FHIRServer

@Suite struct TrustedProxyTests {
    private func client(_ peer: String, _ header: String) throws -> String? {
        TrustedProxies(list: "10.0.0.0/23, fd00::1")?.client(
            behind: try SocketAddress(ipAddress: peer, port: 1), forwardedFor: header)?.ipAddress
    }

    @Test(arguments: [
        ("10.0.2.0", "192.0.2.1", "10.0.2.0"),
        ("10.0.1.255", "192.0.2.9, 192.0.2.1:80, 10.0.0.7", "192.0.2.1"),
        ("::ffff:10.0.0.1", "[2001:db8::1]:80", "2001:db8::1"),
        ("fd00::1", "2001:db8::2", "2001:db8::2"), ("fd00::2", "192.0.2.1", "fd00::2"),
        ("10.0.0.1", "192.0.2.9, unknown", "10.0.0.1"), ("10.0.0.1", "", "10.0.0.1"),
    ])
    func onlyTrustedHopsAreBelieved(peer: String, header: String, expected: String) throws {
        #expect(try client(peer, header) == expected)
    }

    @Test func whatAClientSendsNeverCounts() throws {
        var chance = SeededGenerator(seed: 1)
        for _ in 0..<500 {
            let sent = (0..<4).map { _ in
                ["10.0.0.2", ",", ":", "[", "]", "::1", " ", "%", "99999"].randomElement(
                    using: &chance)!
            }.joined()
            #expect(try client("10.0.0.1", sent + ", 192.0.2.1") == "192.0.2.1")
            #expect(try client("10.0.0.1", sent) != nil)
        }
        for list in ["proxy.example", "10.0.0.0/33", "0.0.0.0/0", "10.0.0.0/"] {
            #expect(TrustedProxies(list: list) == nil)
        }
    }
}
