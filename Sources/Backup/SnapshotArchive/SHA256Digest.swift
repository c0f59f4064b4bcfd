import Cryptography
import Primitives

/// A SHA-256 digest (FIPS 180-4).
package struct SHA256Digest: Hashable, Sendable, CustomStringConvertible {
    /// 32 bytes.
    package let bytes: Bytes

    /// Hashes through libcrypto's EVP interface.
    ///
    /// - Throws: `cryptography` when libcrypto has no SHA-256 to give, as with a provider that
    ///   does not load.
    package init(of content: some Collection<UInt8>) throws(ArchiveError) {
        do throws(CryptoError) {
            bytes = try Crypto.sha256(content)
        } catch {
            throw .cryptography(operation: error.operation, reason: error.reason)
        }
    }

    /// - Parameter hex: exactly 64 lower-case hexadecimal digits; nil for anything else.
    package init?(hex: String) {
        guard let bytes = Hex.decode(hex), bytes.count == 32 else { return nil }
        self.bytes = bytes
    }

    /// 64 lower-case hexadecimal digits.
    package var description: String { Hex.encode(bytes) }
}
