import Cryptography
import Synchronization

/// A signer's certificates, with a chain that the authorities have accepted. Times are in seconds since 1970.
///
/// Parsing and validating them costs libcrypto more than the signature itself, so recent signers are kept. Revocation is
/// no part of this, and is checked for each order.
final class TrustedSigner: Sendable {
    /// By the end of the signer's DER, which is part of its issuer's signature.
    private static let recent = Mutex<[UInt64: TrustedSigner]>([:])
    /// A further signer replaces an arbitrary one.
    private static let recentMax: Int = 1_024

    /// The signer's is the first.
    let certificates: [X509Certificate]
    let chain: [X509Certificate]
    private let encoded: [[UInt8]]
    private let authorities: TrustedAuthorities
    /// A validation at any time in it has the same result.
    private let period: Range<Int>

    /// Validates the certificates, and keeps the result for `known`.
    ///
    /// - Parameter encoded: their DER.
    init(
        _ certificates: [X509Certificate], encoded: [[UInt8]], by authorities: TrustedAuthorities,
        at time: Int
    ) throws(KeyError) {
        chain = try authorities.chain(
            of: certificates[0], through: Array(certificates.dropFirst()), at: time)
        period = authorities.steadyPeriod(of: certificates, around: time)
        self.certificates = certificates
        self.encoded = encoded
        self.authorities = authorities
        let key: UInt64 = Self.key(of: encoded)
        let signer: TrustedSigner = self
        Self.recent.withLock { recent in
            if recent.count >= Self.recentMax, recent[key] == nil {
                recent.remove(at: recent.startIndex)
            }
            recent[key] = signer
        }
    }

    /// The newest one with exactly these certificates, whichever authorities have accepted it.
    static func known(_ encoded: [[UInt8]]) -> TrustedSigner? {
        let wanted: UInt64 = key(of: encoded)
        let found: TrustedSigner? = recent.withLock { $0[wanted] }
        return found?.encoded == encoded ? found : nil
    }

    func isTrusted(by authorities: TrustedAuthorities, at time: Int) -> Bool {
        self.authorities === authorities && period.contains(time)
    }

    private static func key(of encoded: [[UInt8]]) -> UInt64 {
        var key: UInt64 = 0
        for byte in encoded[0].suffix(8) { key = key << 8 | UInt64(byte) }
        return key
    }
}
