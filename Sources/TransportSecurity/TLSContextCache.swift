import Glibc
import NIOSSL
import Synchronization

/// The TLS context for new connections. It is rebuilt when a trusted intermediate CA becomes valid
/// or expires (`TrustedAuthorities`).
final class TLSContextCache: Sendable {
    private struct Built {
        var context: NIOSSLContext
        /// Seconds since the Unix epoch.
        var period: Range<Int>
    }

    /// BoringSSL's defaults plus P-521 and Ed25519, which it implements but does not offer.
    private static let signatureAlgorithms: [SignatureAlgorithm] = [
        .ecdsaSecp256R1Sha256, .rsaPssRsaeSha256, .rsaPkcs1Sha256, .ed25519,
        .ecdsaSecp384R1Sha384, .rsaPssRsaeSha384, .rsaPkcs1Sha384,
        .ecdsaSecp521R1Sha512, .rsaPssRsaeSha512, .rsaPkcs1Sha512, .rsaPkcs1Sha1,
    ]
    /// NIOSSL's defaults plus P-521: in TLS 1.2 this list also limits the curves of certificates
    /// (RFC 8422 §5.1).
    private static let curves: [NIOTLSCurve] = [
        .x25519_MLKEM768, .x25519, .secp256r1, .secp384r1, .secp521r1,
    ]

    private let configuration: TLSConfiguration
    private let authorities: TrustedAuthorities?
    private let built: Mutex<Built>

    /// Blocks: reads the CA file.
    ///
    /// - Parameter file: replaces the system's trust store; nil keeps it.
    init(_ base: TLSConfiguration, authorities file: String?) throws(TransportSecurityError) {
        var configuration = base
        configuration.verifySignatureAlgorithms = Self.signatureAlgorithms
        configuration.curves = Self.curves
        var authorities: TrustedAuthorities?
        if let file { authorities = try TrustedAuthorities(file: file) }
        self.configuration = configuration
        self.authorities = authorities
        built = Mutex(try Self.build(configuration, authorities, now: time(nil)))
    }

    func current() -> NIOSSLContext {
        let now = time(nil)
        return built.withLock { built in
            if built.period.contains(now) { return built.context }
            do {
                built = try Self.build(configuration, authorities, now: now)
            } catch {
                // The same keys and certificates, all in memory, were accepted at the start.
                preconditionFailure("cannot rebuild the TLS context: \(ErrorText.describe(error))")
            }
            return built.context
        }
    }

    private static func build(
        _ base: TLSConfiguration, _ authorities: TrustedAuthorities?, now: Int
    ) throws(TransportSecurityError) -> Built {
        var configuration = base
        let trust = authorities?.trustRoots(at: now)
        if let trust { configuration.trustRoots = trust.roots }
        do {
            return Built(
                context: try NIOSSLContext(configuration: configuration),
                period: trust?.period ?? Int.min..<Int.max)
        } catch {
            throw TransportSecurityError("TLS cannot be set up: \(ErrorText.describe(error))")
        }
    }
}
