import NIOCore

/// Decides whom a member serves while authentication is off: neither other hosts, nor the pages of other sites in a
/// visitor's browser (docs/security.md, "Other hosts" and "Web pages").
package struct OriginPolicy: Sendable {
    package enum Authentication: Sendable {
        case on, off
        /// It is off in this member's copy of the policy, which no quorum confirms.
        case unknown
    }

    /// The other hosts that are served while authentication is off.
    package enum Network: Sendable {
        case closed
        /// Every TCP listener demands a client certificate of the configured CA.
        case certified
        /// `--insecure`.
        case open
    }

    package struct Objection: Sendable {
        package let message: String
        /// Another member, or this one later, may serve the request.
        package var isTemporary: Bool = false

        package var httpStatus: Int { isTemporary ? 503 : 403 }
    }

    /// The parts of an HTTP request that tell who sent it.
    package struct Request: Sendable {
        fileprivate let isSafe: Bool
        private let sentAuthority: String
        private let origin: String?
        private let fetchSite: String?
        private let userAgent: String
        fileprivate let peer: SocketAddress?
        fileprivate let isProxied: Bool

        package init(
            method: String, authority: String?, origin: String?, fetchSite: String?,
            userAgent: String?, peer: SocketAddress?, isProxied: Bool
        ) {
            (self.peer, self.isProxied) = (peer, isProxied)
            isSafe = method == "GET" || method == "HEAD" || method == "OPTIONS"
            (sentAuthority, self.origin) = (authority ?? "", origin?.lowercased())
            (self.fetchSite, self.userAgent) = (fetchSite, userAgent ?? "")
        }

        package init(_ request: HTTP1Request) {
            self.init(
                method: request.method, authority: request.header("host"),
                origin: request.header("origin"), fetchSite: request.header("sec-fetch-site"),
                userAgent: request.header("user-agent"), peer: request.peer,
                isProxied: request.isProxied)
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

    private static let crossOrigin = Objection(
        message: "cross-origin requests are refused: the request's Origin must be this server. "
            + "For FHIR, a web application's origin belongs in --fhir-cors-origins")
    private static let steps: String =
        "On a member's own host, run spinectl user create root, spinectl user grant-role root root and "
        + "spinectl auth enable. Or start spined with --insecure, which serves anybody"

    /// In lower case.
    private let hosts: Set<String>
    private let checksPrograms: Bool
    private let network: Network
    private let hasIssuer: Bool
    private let authentication: @Sendable () -> Authentication

    /// For a server outside `spined`, which has no authentication to enable.
    package init() {
        self.init(hosts: [], checksPrograms: false, network: .open, hasIssuer: false) { .off }
    }

    /// - Parameters:
    ///   - hosts: the member's names, beside `localhost` and IP addresses.
    ///   - checksPrograms: false if only browsers must use one of these names.
    ///   - hasIssuer: FHIR needs a token even while authentication is off.
    package init(
        hosts: [String], checksPrograms: Bool, network: Network, hasIssuer: Bool,
        authentication: @escaping @Sendable () -> Authentication
    ) {
        self.hosts = Set(hosts.map { $0.lowercased() })
        (self.checksPrograms, self.network, self.hasIssuer) = (checksPrograms, network, hasIssuer)
        self.authentication = authentication
    }

    /// Why a gRPC call is rejected; nil if it is not.
    package func objection(to call: RPCCallContext) -> Objection? {
        networkObjection(call.peer, isProxied: call.metadata.isProxied)
    }

    /// Why an HTTP request that needs no credentials is rejected; nil if it is not. Health checks do not ask.
    package func objection(to request: Request) -> Objection? {
        objection(to: request, checksHost: checksPrograms || request.isFromBrowser)
    }

    /// Why a request for the console's data is rejected; nil if it is not. Every client counts as a browser.
    package func consoleObjection(to request: Request) -> Objection? {
        request.isCrossOrigin ? Self.crossOrigin : objection(to: request, checksHost: true)
    }

    /// Why a request to an API is rejected; nil if it is not.
    ///
    /// - Parameters:
    ///   - isOriginAllowed: the operator has opened the API to the request's `Origin`.
    ///   - usesCertificate: the caller is identified by a client certificate, which a browser presents for any page.
    package func apiObjection(
        to request: Request, isFHIR: Bool = false, isOriginAllowed: Bool = false,
        usesCertificate: Bool = false
    ) -> Objection? {
        // The browser withholds the response to a cross-origin read, but sends some writes without a preflight.
        let isForged = !request.isSafe && request.isCrossOrigin && !isOriginAllowed
        if needsCredentials(isFHIR: isFHIR) {
            return isForged && usesCertificate ? Self.crossOrigin : nil
        }
        if isForged { return Self.crossOrigin }
        return objection(
            to: request, checksHost: checksPrograms || request.isFromBrowser && !isOriginAllowed)
    }

    /// While this holds, `apiObjection` accepts every request that uses no certificate.
    package func needsCredentials(isFHIR: Bool) -> Bool {
        isFHIR && hasIssuer || authentication() == .on
    }

    private func objection(to request: Request, checksHost: Bool) -> Objection? {
        networkObjection(request.peer, isProxied: request.isProxied)
            ?? (checksHost ? hostObjection(to: request) : nil)
    }

    /// - Parameter peer: nil if the client reset the connection before its address was read, which proves nothing.
    private func networkObjection(_ peer: SocketAddress?, isProxied: @autoclosure () -> Bool)
        -> Objection?
    {
        if network == .open || peer?.isLocal == true && !isProxied() { return nil }
        // A Unix socket asks for no certificate.
        if network == .certified, peer?.pathname == nil { return nil }
        switch authentication() {
        case .on: return nil
        case .off:
            return Objection(
                message: "authentication is off, so this member serves only its own host. "
                    + Self.steps)
        case .unknown:
            return Objection(
                message: "this member serves only its own host until a quorum confirms that "
                    + "authentication is on; try another member. If it is off: " + Self.steps,
                isTemporary: true)
        }
    }

    /// DNS rebinding gives a page's own host name this member's address. Such a page has no token, so the name matters
    /// only while none is needed. A request without a name comes from no browser.
    private func hostObjection(to request: Request) -> Objection? {
        let host: String = RemoteCallers.host(of: request.authority)
        if request.authority.isEmpty || host == "localhost" || hosts.contains(host) { return nil }
        if (try? SocketAddress(ipAddress: host, port: 0)) != nil { return nil }
        if authentication() == .on { return nil }
        return Objection(
            message:
                "authentication is off, so this request's Host must be localhost, an IP address, or a host of "
                + "a listen URL, --advertise-client-urls, --fhir-base-url, --console-hosts or --host-whitelist"
        )
    }
}
