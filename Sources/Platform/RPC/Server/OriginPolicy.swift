import NIOCore

/// Keeps the pages of other sites from using a visitor's browser to reach the console, the JSON gateway or FHIR
/// (docs/security.md, "Web pages").
package struct OriginPolicy: Sendable {
    /// The parts of an HTTP request that tell who sent it.
    package struct Request: Sendable {
        fileprivate let isSafe: Bool
        private let sentAuthority: String
        private let origin: String?
        private let fetchSite: String?
        private let userAgent: String

        package init(
            method: String, authority: String?, origin: String?, fetchSite: String?,
            userAgent: String?
        ) {
            isSafe = method == "GET" || method == "HEAD" || method == "OPTIONS"
            (sentAuthority, self.origin) = (authority ?? "", origin?.lowercased())
            (self.fetchSite, self.userAgent) = (fetchSite, userAgent ?? "")
        }

        package init(_ request: HTTP1Request) {
            self.init(
                method: request.method, authority: request.header("host"),
                origin: request.header("origin"), fetchSite: request.header("sec-fetch-site"),
                userAgent: request.header("user-agent"))
        }

        fileprivate var authority: String { sentAuthority.lowercased() }

        /// Browsers send `Sec-Fetch-Site` only to HTTPS and loopback origins.
        fileprivate var isCrossOrigin: Bool {
            if let fetchSite { return fetchSite != "same-origin" && fetchSite != "none" }
            guard let origin else { return false }
            return origin != "http://\(authority)" && origin != "https://\(authority)"
        }

        /// A same-origin GET over plain HTTP has only its `User-Agent`. Every browser's names Gecko, unlike those of
        /// PowerShell and other programs that start with `Mozilla/`.
        fileprivate var isFromBrowser: Bool {
            origin != nil || fetchSite != nil
                || userAgent.hasPrefix("Mozilla/") && userAgent.contains("Gecko")
        }
    }

    private static let crossOrigin =
        "cross-origin requests are refused: the request's Origin must be this server"

    /// In lower case.
    private let hosts: Set<String>
    private let checksAllClients: Bool
    private let isAuthenticated: @Sendable () -> Bool

    /// - Parameters:
    ///   - hosts: the member's names, beside `localhost` and IP addresses.
    ///   - checksAllClients: programs too must use one of these names while authentication is off.
    package init(
        hosts: [String] = [], checksAllClients: Bool = false,
        isAuthenticated: @escaping @Sendable () -> Bool = { false }
    ) {
        self.hosts = Set(hosts.map { $0.lowercased() })
        self.checksAllClients = checksAllClients
        self.isAuthenticated = isAuthenticated
    }

    /// Why a request for the console's data is rejected; nil if it is not. Every client counts as a browser.
    package func consoleObjection(to request: Request) -> String? {
        if request.isCrossOrigin { return Self.crossOrigin }
        return isAuthenticated() ? nil : hostObjection(to: request)
    }

    /// Why a request to an API is rejected; nil if it is not.
    ///
    /// - Parameters:
    ///   - isOriginAllowed: the operator has opened the API to the request's `Origin`.
    ///   - usesCertificate: the caller is identified by a client certificate, which a browser presents for any page.
    package func apiObjection(
        to request: Request, isOriginAllowed: Bool = false, usesCertificate: Bool = false
    ) -> String? {
        // The browser withholds the response to a cross-origin read, but sends some writes without a preflight.
        let isForged = !request.isSafe && request.isCrossOrigin && !isOriginAllowed
        if isAuthenticated() { return isForged && usesCertificate ? Self.crossOrigin : nil }
        if isForged { return Self.crossOrigin }
        guard checksAllClients || request.isFromBrowser && !isOriginAllowed else { return nil }
        return hostObjection(to: request)
    }

    /// DNS rebinding gives a page's own host name this member's address. Such a page has no token, so the name matters
    /// only while none is needed.
    private func hostObjection(to request: Request) -> String? {
        let authority = request.authority
        let host = String(
            authority.hasPrefix("[")
                ? authority.dropFirst().prefix { $0 != "]" } : authority.prefix { $0 != ":" })
        if host == "localhost" || hosts.contains(host) { return nil }
        if (try? SocketAddress(ipAddress: host, port: 0)) != nil { return nil }
        return
            "authentication is off, so this request's Host must be localhost, an IP address, or a host of "
            + "--advertise-client-urls, --fhir-base-url, --console-hosts or --host-whitelist"
    }
}
