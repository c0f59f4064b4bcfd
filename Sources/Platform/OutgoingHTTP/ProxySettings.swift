import Foundation
import NIOCore

/// `HTTPS_PROXY` and `NO_PROXY` (docs/operations/tls.md, "Outgoing requests").
struct ProxySettings: Sendable {
    let host: String
    let port: Int
    let credentials: (user: String, password: String)?

    /// nil if no proxy is set.
    init?(_ environment: [String: String]) throws(OutgoingError) {
        guard let text = Self.variable("HTTPS_PROXY", in: environment) else { return nil }
        guard let url = URLComponents(string: text.contains("://") ? text : "http://" + text),
            url.scheme?.lowercased() == "http", let host = url.encodedHost, !host.isEmpty,
            1...65_535 ~= url.port ?? 80, ["", "/"].contains(url.path), url.query == nil,
            url.fragment == nil
        else {
            // The value may hold a password.
            throw OutgoingError(
                "HTTPS_PROXY must be http://[USER:PASSWORD@]HOST[:PORT], with a percent-encoded password"
            )
        }
        self.host = host.trimmingCharacters(in: ["[", "]"])
        port = url.port ?? 80
        credentials = url.user.map { ($0, url.password ?? "") }
    }

    /// An IP address is never proxied: in a tunnel, NIOSSL would compare its certificate with the proxy's address.
    static func applies(to url: String, _ environment: [String: String]) -> Bool {
        guard variable("HTTPS_PROXY", in: environment) != nil, let url = URLComponents(string: url),
            url.scheme?.lowercased() == "https",
            let host = url.encodedHost?.lowercased(), host != "localhost", !host.contains(":"),
            (try? SocketAddress(ipAddress: host, port: 0)) == nil
        else { return false }
        let exceptions: [Substring] = (variable("NO_PROXY", in: environment) ?? "").lowercased()
            .split { $0 == "," || $0.isWhitespace }
        return !exceptions.contains { entry in
            let suffix: String = "." + entry.trimmingPrefix("*").trimmingPrefix(".")
            return entry == "*" || ".\(host)".hasSuffix(suffix)
                || ".\(host):\(url.port ?? 443)".hasSuffix(suffix)
        }
    }

    private static func variable(_ name: String, in environment: [String: String]) -> String? {
        [name, name.lowercased()].compactMap {
            environment[$0]?.trimmingCharacters(in: .whitespacesAndNewlines)
        }.first { !$0.isEmpty }
    }
}
