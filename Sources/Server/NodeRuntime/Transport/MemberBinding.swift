import NIOCore
import RPC
import TransportSecurity

/// Decides whether a verified peer certificate belongs to a member (docs/operations/tls.md).
///
/// A certificate is bound to peer URLs rather than to a member name: the membership record fixes
/// the URLs before a member first connects, whereas each member publishes its own name later.
enum MemberBinding {
    enum Verdict: Equatable {
        case valid
        case invalid
        /// Valid if one of these resolves to an IP address in the certificate. A dialling member
        /// accepts such a certificate, so existing clusters rely on it.
        case dependsOnAddresses(of: [HostPort])
    }

    /// Starts a URI alternative name, `spine-peer://HOST:PORT`, which restricts a certificate to
    /// the member with that peer URL. `spinectl cert create` writes them.
    private static let scheme = "spine-peer://"
    private static let lookupTimeout: Duration = .seconds(30)

    static func verdict(on names: CertificateNames, for urls: [HostPort]) -> Verdict {
        if let isOwn = restriction(of: names, allows: urls) { return isOwn ? .valid : .invalid }
        if urls.contains(where: { names.isAccepted(whenDialling: $0.host) }) { return .valid }
        let unresolved = urls.filter { CertificateNames.ipAddress($0.host) == nil }
        return unresolved.isEmpty || names.ipAddresses.isEmpty
            ? .invalid : .dependsOnAddresses(of: unresolved)
    }

    /// Settles `Verdict.dependsOnAddresses`. A failed lookup counts as no match.
    static func resolve(
        _ urls: [HostPort], toAddressIn names: CertificateNames, on loop: any EventLoop
    ) -> EventLoopFuture<Bool> {
        let matches = urls.map { url in
            HostLookup(host: url.host, port: url.port, timeout: lookupTimeout, on: loop).result
                .map { found in found.compactMap(\.ipAddress).contains { names.includes(host: $0) }
                }
                .recover { _ in false }
        }
        return EventLoopFuture.whenAllSucceed(matches, on: loop).map { $0.contains(true) }
    }

    /// For a connection to the member at `urls`. TLS itself checks the dialled host.
    static func expectation(for urls: [HostPort]) -> ClientSecurity.Expectation {
        { names in restriction(of: names, allows: urls) == false ? refusal(names, urls) : nil }
    }

    static func refusal(_ names: CertificateNames, _ urls: [HostPort]) -> String {
        "the certificate is not valid for the member at "
            + "\(urls.map(\.description).joined(separator: ",")): it names \(names)"
    }

    /// - Returns: nil if the certificate has no `spine-peer` name. A malformed one matches nothing.
    private static func restriction(of names: CertificateNames, allows urls: [HostPort]) -> Bool? {
        let claims = names.uris.map { $0.lowercased() }.filter { $0.hasPrefix(scheme) }
        guard !claims.isEmpty else { return nil }
        return claims.contains { claim in
            let url = "https://" + claim.dropFirst(scheme.count)
            guard let own = try? HostPort(url: url, flag: scheme) else { return false }
            return urls.contains { $0.port == own.port && isSame($0.host, own.host) }
        }
    }

    private static func isSame(_ host: String, _ other: String) -> Bool {
        guard let address = CertificateNames.ipAddress(host) else {
            return host.lowercased() == other.lowercased()
        }
        return address == CertificateNames.ipAddress(other)
    }
}
