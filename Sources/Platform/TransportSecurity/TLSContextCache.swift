import Glibc
import NIOSSL
import Synchronization

/// The TLS context for new connections. It is rebuilt when the CA file is reloaded, and when a
/// trusted intermediate CA becomes valid or expires (`TrustedAuthorities`). A new context resumes
/// no earlier session, so a removed CA's clients cannot come back with a ticket.
final class TLSContextCache: Sendable {
    private struct Built {
        var context: NIOSSLContext
        /// Seconds since the Unix epoch.
        var period: Range<Int>
        var generation: Int?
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
    private let store: TrustStore?
    private let built: Mutex<Built>

    /// - Parameter store: replaces the system's trust store; nil keeps it.
    init(_ base: TLSConfiguration, trusting store: TrustStore?) throws(TransportSecurityError) {
        var configuration = base
        configuration.verifySignatureAlgorithms = Self.signatureAlgorithms
        configuration.curves = Self.curves
        self.configuration = configuration
        self.store = store
        built = Mutex(try Self.build(configuration, store?.current, now: time(nil)))
    }

    func current() -> NIOSSLContext {
        let now = time(nil)
        return built.withLock { built in
            let trust = store?.current
            if built.period.contains(now), built.generation == trust?.generation {
                return built.context
            }
            do {
                built = try Self.build(configuration, trust, now: now)
            } catch {
                // The same keys and certificates, all in memory, were accepted when loaded.
                preconditionFailure("cannot rebuild the TLS context: \(ErrorText.describe(error))")
            }
            return built.context
        }
    }

    /// For a library that builds its own contexts and caches them by configuration. CAs outside their
    /// validity period are left out: certificates compare equal with and without trust settings, so the
    /// library would otherwise go on trusting an expired intermediate CA.
    func currentConfiguration() -> TLSConfiguration {
        let now = time(nil)
        var current = configuration
        if case .certificates(let roots)? = store?.current.authorities.trustRoots(at: now).roots {
            current.trustRoots = .certificates(
                roots.filter { $0.notValidBefore <= now && now <= $0.notValidAfter })
        }
        return current
    }

    private static func build(
        _ base: TLSConfiguration, _ trust: TrustStore.Trust?, now: Int
    ) throws(TransportSecurityError) -> Built {
        var configuration = base
        let anchors = trust?.authorities.trustRoots(at: now)
        if let anchors { configuration.trustRoots = anchors.roots }
        do {
            return Built(
                context: try NIOSSLContext(configuration: configuration),
                period: anchors?.period ?? Int.min..<Int.max, generation: trust?.generation)
        } catch {
            throw TransportSecurityError("TLS cannot be set up: \(ErrorText.describe(error))")
        }
    }
}
