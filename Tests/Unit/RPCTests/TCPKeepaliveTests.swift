import Foundation
import Glibc
import Testing

@testable import RPC

@Suite struct TCPKeepaliveTests {
    /// A client whose machine is switched off says nothing, and HTTP/1.1 never asks.
    @Test func theSystemAsksASilentClientWhetherItIsThere() async throws {
        try await TestServer.with { test in
            let client = try await RawHTTP2Probe.connect(to: test)
            await client.send(Array("GET / HTTP/1.1\r\nhost: x\r\n\r\n".utf8))
            #expect(await client.firstBytes(containing: Array("404".utf8)))

            let accepted = try #require(try Self.acceptedSocket(at: test.port))
            #expect(Self.option(SOL_SOCKET, SO_KEEPALIVE, of: accepted) == 1)
            let tcp = CInt(IPPROTO_TCP)
            #expect(Self.option(tcp, TCP_KEEPIDLE, of: accepted) == TCPKeepalive.idleSeconds)
            #expect(Self.option(tcp, TCP_KEEPINTVL, of: accepted) == TCPKeepalive.intervalSeconds)
            #expect(Self.option(tcp, TCP_KEEPCNT, of: accepted) == TCPKeepalive.questionsMax)
            await client.close()
        }
    }

    /// The server's end of its one connection, which is in this process, too.
    private static func acceptedSocket(at port: Int) throws -> CInt? {
        try FileManager.default.contentsOfDirectory(atPath: "/proc/self/fd")
            .compactMap { CInt($0) }
            .first { descriptor in
                // A listener has the port, but no peer.
                Self.port(getsockname, of: descriptor) == port
                    && Self.port(getpeername, of: descriptor) != nil
            }
    }

    /// - Returns: nil: it is no socket of IPv4, or has no such end.
    private static func port(
        _ end: (CInt, UnsafeMutablePointer<sockaddr>?, UnsafeMutablePointer<socklen_t>?) -> CInt,
        of descriptor: CInt
    ) -> Int? {
        var address = sockaddr_in()
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isFound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { raw in
                end(descriptor, raw, &length) == 0
            }
        }
        guard isFound, address.sin_family == sa_family_t(AF_INET) else { return nil }
        return Int(UInt16(bigEndian: address.sin_port))
    }

    private static func option(_ level: CInt, _ name: CInt, of descriptor: CInt) -> Int? {
        var value: CInt = 0
        var length = socklen_t(MemoryLayout<CInt>.size)
        guard getsockopt(descriptor, level, name, &value, &length) == 0 else { return nil }
        return Int(value)
    }
}
