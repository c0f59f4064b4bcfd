import NIOCore
import NIOHPACK

extension SocketAddress {
    /// Whether it is a Unix socket or a loopback address.
    package var isLocal: Bool {
        switch self {
        case .unixDomainSocket: true
        // The host is at offset 4 of a `sockaddr_in`, and at offset 8 of a `sockaddr_in6`.
        case .v4(let known): withUnsafeBytes(of: known.address) { $0[4] == 127 }
        case .v6(let known):
            // `::1`, or `::ffff:127.0.0.0/104`, as a dual-stack listener reports IPv4.
            withUnsafeBytes(of: known.address) {
                let number = UInt128(
                    bigEndian: $0.loadUnaligned(fromByteOffset: 8, as: UInt128.self))
                return number == 1 || number >> 24 == 0xFFFF7F
            }
        }
    }
}

/// Tells the requests of other hosts from those of this one (docs/security.md, "Other hosts").
package enum RemoteCallers {
    /// Whether a proxy says that it passes on a request of another host. A client that the proxy does not name by
    /// its address, such as `unknown`, counts as one.
    ///
    /// - Parameters:
    ///   - forwarded: the values of `Forwarded` (RFC 7239 §4).
    ///   - forwardedFor: the values of `X-Forwarded-For`.
    package static func isProxied(forwarded: [String], forwardedFor: [String]) -> Bool {
        if forwarded.isEmpty, forwardedFor.isEmpty { return false }
        func items(_ values: [String]) -> [String] {
            values.flatMap {
                $0.lowercased().filter { !$0.isWhitespace && $0 != "\"" }
                    .split { $0 == "," || $0 == ";" }.map(String.init)
            }
        }
        let named: [String] = items(forwarded).filter { $0.hasPrefix("for=") }
            .map { String($0.dropFirst("for=".count)) }
        return (named + items(forwardedFor)).contains { node in
            let address: SocketAddress? =
                (try? SocketAddress(ipAddress: node, port: 0))
                ?? (try? SocketAddress(ipAddress: host(of: node), port: 0))
            return address?.isLocal != true
        }
    }

    /// Returns `HOST` of `HOST:PORT` or `[HOST]:PORT`, where the port is optional.
    static func host(of authority: String) -> String {
        String(
            authority.hasPrefix("[")
                ? authority.dropFirst().prefix { $0 != "]" } : authority.prefix { $0 != ":" })
    }
}

extension HTTP1Request {
    package var isProxied: Bool {
        func values(_ name: String) -> [String] {
            headers.filter { $0.name.lowercased() == name }.map(\.value)
        }
        return RemoteCallers.isProxied(
            forwarded: values("forwarded"), forwardedFor: values("x-forwarded-for"))
    }
}

extension RPCMetadata {
    package var isProxied: Bool {
        RemoteCallers.isProxied(
            forwarded: headers["forwarded"], forwardedFor: headers["x-forwarded-for"])
    }
}
