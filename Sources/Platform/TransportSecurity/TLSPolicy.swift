/// Restrictions on TLS connections, in addition to the check of the certificate chain.
package struct TLSPolicy: Sendable {
    /// The names that the other side's certificate must have one of.
    package enum AllowedNames: Hashable, Sendable {
        case all
        /// Compared exactly with the subject's common name.
        case commonNames([String])
        /// Host names or IP addresses, matched against the subject alternative names.
        case hosts([String])

        func allows(_ names: CertificateNames) -> Bool {
            switch self {
            case .all: return true
            case .commonNames(let allowed):
                guard let name = names.commonName else { return false }
                return allowed.contains { $0.utf8.elementsEqual(name.utf8) }
            case .hosts(let allowed): return allowed.contains { names.includes(host: $0) }
            }
        }
    }

    package var protocols: TLSProtocols
    package var allowedNames: AllowedNames
    /// Needs a CA file.
    package var revocationList: RevocationListFile?

    package init(
        protocols: TLSProtocols = TLSProtocols(), allowedNames: AllowedNames = .all,
        revocationList: RevocationListFile? = nil
    ) {
        self.protocols = protocols
        self.allowedNames = allowedNames
        self.revocationList = revocationList
    }
}
