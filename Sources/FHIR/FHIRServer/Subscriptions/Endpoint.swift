import NIOCore

/// `host` or `host:port`, with an IPv6 address in brackets. URLs and the operator's list share this parser, and
/// connections go to its result, so the host that is checked is the host that is reached.
package struct EndpointHost: Hashable, Sendable {
    /// In lower case, without brackets.
    package let name: String
    package let port: Int?

    package init?(_ text: String) {
        guard text.utf8.allSatisfy({ $0 < 0x7F }) else { return nil }
        let rest: Substring
        if text.hasPrefix("["), let close = text.firstIndex(of: "]") {
            name = text[..<close].dropFirst().lowercased()
            rest = text[close...].dropFirst()
            guard case .v6? = try? SocketAddress(ipAddress: name, port: 0) else { return nil }
        } else {
            name = text.prefix { $0 != ":" }.lowercased()
            rest = text.drop { $0 != ":" }
            guard !name.isEmpty,
                name.allSatisfy({ $0.isLetter || $0.isNumber || "-._".contains($0) })
            else { return nil }
        }
        if rest.isEmpty {
            port = nil
            return
        }
        guard rest.first == ":", rest.dropFirst().allSatisfy(\.isNumber),
            let number = Int(rest.dropFirst()), (1...65_535).contains(number)
        else { return nil }
        port = number
    }
}

/// An absolute http or https URL without credentials or a fragment.
package struct Endpoint: Hashable, Sendable {
    static let bytesMax = 2_048

    package let isSecure: Bool
    package let host: String
    package let port: Int
    /// For the Host header.
    let authority: String
    private var path: String
    /// Empty, or with its `?`.
    private let query: String

    package init?(_ url: String) {
        guard url.utf8.count <= Self.bytesMax,
            url.utf8.allSatisfy({ (0x21...0x7E).contains($0) && !"#\\".utf8.contains($0) }),
            let scheme = ["http://", "https://"].first(where: url.lowercased().hasPrefix)
        else { return nil }
        let rest = url.dropFirst(scheme.count)
        authority = String(rest.prefix { $0 != "/" && $0 != "?" })
        guard let parsed = EndpointHost(authority) else { return nil }
        isSecure = scheme == "https://"
        host = parsed.name
        port = parsed.port ?? (isSecure ? 443 : 80)
        path = String(rest.dropFirst(authority.count).prefix { $0 != "?" })
        query = String(rest.drop { $0 != "?" })
    }

    /// The path and query of a request line.
    package var target: String { (path.isEmpty ? "/" : path) + query }

    /// For the HTTP client. Characters that RFC 3986 forbids are percent-encoded here, because Foundation would
    /// also encode the `%` of each valid escape beside them.
    package var url: String {
        let escaped = target.replacing(#/["<>\[\]^`{|}]|%(?![0-9A-Fa-f]{2})/#) { match in
            match.output.utf8.map { "%" + String($0, radix: 16, uppercase: true) }.joined()
        }
        let name = host.contains(":") ? "[\(host.replacing("%", with: "%25"))]" : host
        return "\(isSecure ? "https" : "http")://\(name):\(port)\(escaped)"
    }

    func appending(_ segments: String) -> Endpoint {
        var longer = self
        longer.path += (path.hasSuffix("/") ? "" : "/") + segments
        return longer
    }
}
