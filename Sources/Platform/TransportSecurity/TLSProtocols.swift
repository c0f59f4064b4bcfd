import NIOSSL

/// The enabled TLS versions and cipher suites: etcd's `--tls-min-version`, `--tls-max-version` and
/// `--cipher-suites`.
package struct TLSProtocols: Sendable {
    /// The TLS 1.2 suites that both Go and BoringSSL implement, except for 3DES.
    static let tls12Suites = [
        "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", "TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384",
        "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA256", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA256",
        "TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_128_CBC_SHA",
        "TLS_ECDHE_ECDSA_WITH_AES_256_CBC_SHA", "TLS_ECDHE_RSA_WITH_AES_256_CBC_SHA",
        "TLS_RSA_WITH_AES_128_GCM_SHA256", "TLS_RSA_WITH_AES_256_GCM_SHA384",
        "TLS_RSA_WITH_AES_128_CBC_SHA", "TLS_RSA_WITH_AES_256_CBC_SHA",
    ]
    /// Accepted without effect: neither Go nor BoringSSL can restrict the suites of TLS 1.3.
    private static let tls13Suites = [
        "TLS_AES_128_GCM_SHA256", "TLS_AES_256_GCM_SHA384", "TLS_CHACHA20_POLY1305_SHA256",
    ]

    private var minimum = TLSVersion.tlsv12
    private var maximum = TLSVersion.tlsv13
    /// Empty: the library's defaults.
    private var suites: [String] = []

    /// TLS 1.2 and 1.3, with the library's default suites.
    package init() {}

    /// - Parameters:
    ///   - minimumVersion: `TLS1.2`, `TLS1.3` or empty, like `maximumVersion`.
    ///   - cipherSuites: Go's names.
    package init(minimumVersion: String, maximumVersion: String, cipherSuites: [String])
        throws(TransportSecurityError)
    {
        minimum = try Self.version(minimumVersion, flag: "--tls-min-version") ?? .tlsv12
        maximum = try Self.version(maximumVersion, flag: "--tls-max-version") ?? .tlsv13
        if minimum == .tlsv13, maximum == .tlsv12 {
            throw TransportSecurityError("--tls-min-version is higher than --tls-max-version")
        }
        guard !cipherSuites.isEmpty else { return }
        guard minimum == .tlsv12 else {
            throw TransportSecurityError(
                "--cipher-suites has no effect on TLS 1.3, the only version that "
                    + "--tls-min-version allows")
        }
        for given in cipherSuites where !Self.tls13Suites.contains(given) {
            // Go's older names of the ChaCha20 suites lack the hash.
            let name = given.hasSuffix("_POLY1305") ? given + "_SHA256" : given
            guard Self.tls12Suites.contains(name) else {
                throw TransportSecurityError(
                    "--cipher-suites: \(given) is not supported; choose from "
                        + Self.tls12Suites.joined(separator: ", "))
            }
            suites.append(name)
        }
        guard suites.isEmpty else { return }
        guard maximum == .tlsv13 else {
            throw TransportSecurityError(
                "--cipher-suites names no suite of TLS 1.2, the only version that "
                    + "--tls-max-version allows")
        }
        minimum = .tlsv13
    }

    func apply(to configuration: inout TLSConfiguration) {
        configuration.minimumTLSVersion = minimum
        configuration.maximumTLSVersion = maximum
        if !suites.isEmpty { configuration.cipherSuites = suites.joined(separator: ":") }
    }

    private static func version(_ text: String, flag: String) throws(TransportSecurityError)
        -> TLSVersion?
    {
        switch text {
        case "": return nil
        case "TLS1.2": return .tlsv12
        case "TLS1.3": return .tlsv13
        default: throw TransportSecurityError("\(flag): \"\(text)\" must be TLS1.2 or TLS1.3")
        }
    }
}
