import NIOCore
import RPC

/// Keeps the pages of other sites from using an operator's browser to read the console's data.
struct OriginPolicy: Sendable {
    /// In lower case.
    var hosts: Set<String>

    /// Why the request is refused; nil if it is not.
    func objection(to request: HTTP1Request, isAuthenticated: Bool) -> String? {
        let authority = request.header("host")?.lowercased() ?? ""
        guard Self.isSameOrigin(request, authority: authority) else {
            return "the console does not serve requests from other origins"
        }
        // DNS rebinding gives an attacker's own name this address. Such a page has no token, so the name matters only
        // while none is needed.
        guard isAuthenticated || isKnown(authority) else {
            return
                "authentication is off, so the console shows data only under localhost, an IP address, "
                + "or a host of --advertise-client-urls or --console-hosts"
        }
        return nil
    }

    /// Browsers send `Sec-Fetch-Site` only to HTTPS and loopback origins. Other clients send neither header.
    private static func isSameOrigin(_ request: HTTP1Request, authority: String) -> Bool {
        if let site = request.header("sec-fetch-site") {
            return site == "same-origin" || site == "none"
        }
        guard let origin = request.header("origin")?.lowercased() else { return true }
        return origin == "http://\(authority)" || origin == "https://\(authority)"
    }

    private func isKnown(_ authority: String) -> Bool {
        let host = String(
            authority.hasPrefix("[")
                ? authority.dropFirst().prefix { $0 != "]" } : authority.prefix { $0 != ":" })
        return host == "localhost" || hosts.contains(host)
            || (try? SocketAddress(ipAddress: host, port: 0)) != nil
    }
}
