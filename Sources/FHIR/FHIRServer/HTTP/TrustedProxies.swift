import Glibc
import NIOCore
import RPC

/// The networks whose `X-Forwarded-For` names the client.
package struct TrustedProxies: Sendable {
    private static let hopsMax = 16
    private var networks: [(address: UInt128, hostBits: Int)] = []

    package init() {}

    /// Addresses or CIDR blocks, separated by commas.
    package init?(list: String) {
        for item in list.split(whereSeparator: { $0 == "," || $0.isWhitespace }) {
            let parts: [Substring] = item.split(
                separator: "/", maxSplits: 1, omittingEmptySubsequences: false)
            let width = parts[0].contains(":") ? 128 : 32
            guard
                let address = (try? SocketAddress(ipAddress: String(parts[0]), port: 0)).flatMap(
                    Self.number),
                let bits = parts.count == 1 ? width : Int(parts[1]), 1...width ~= bits
            else { return nil }
            networks.append((address, width - bits))
        }
    }

    /// Each proxy appends its own peer, so the last address that is no trusted proxy's is the last that can be believed.
    func client(behind peer: SocketAddress?, forwardedFor header: @autoclosure () -> String?)
        -> SocketAddress?
    {
        guard !networks.isEmpty, var client = peer else { return peer }
        for hop in (header() ?? "").split(separator: ",", omittingEmptySubsequences: false).suffix(
            Self.hopsMax
        ).reversed() {
            guard let number = Self.number(client),
                networks.contains(where: { ($0.address ^ number) >> $0.hostBits == 0 }),
                let next = Self.address(hop.filter { !$0.isWhitespace }),
                // Another host's loopback address must not pass for this host's.
                client.isLocal || !next.isLocal
            else { break }
            client = next
        }
        return client
    }

    /// Some proxies add a port.
    private static func address(_ text: String) -> SocketAddress? {
        func parsed(_ host: Substring, _ port: UInt16) -> SocketAddress? {
            host.allSatisfy { $0.isHexDigit || "[]:.".contains($0) }
                ? try? SocketAddress(
                    ipAddress: host.filter { $0 != "[" && $0 != "]" }, port: Int(port)) : nil
        }
        if text.contains("]:") || text.count(where: { $0 == ":" }) == 1,
            let colon = text.lastIndex(of: ":")
        {
            return UInt16(text[colon...].dropFirst()).flatMap { parsed(text[..<colon], $0) }
        }
        return parsed(text[...], 0)
    }

    /// IPv4 is mapped into IPv6, as a dual-stack listener reports it.
    private static func number(_ address: SocketAddress) -> UInt128? {
        guard let text = address.ipAddress else { return nil }
        var number: UInt128 = 0
        return inet_pton(AF_INET6, text.contains(":") ? text : "::ffff:" + text, &number) == 1
            ? UInt128(bigEndian: number) : nil
    }
}
