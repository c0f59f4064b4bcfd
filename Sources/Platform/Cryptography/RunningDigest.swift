import COpenSSL
import Primitives

/// The digest of bytes that come piece by piece, through libcrypto's EVP interface. One thread may use it at a time.
package class RunningDigest {
    package enum Algorithm: Sendable { case sha256, sha512 }

    private let context: OpaquePointer

    package init(_ algorithm: Algorithm) throws(CryptoError) {
        guard let context = EVP_MD_CTX_new() else { throw CryptoError("hashing") }
        let method: OpaquePointer? = algorithm == .sha256 ? EVP_sha256() : EVP_sha512()
        guard EVP_DigestInit_ex(context, method, nil) == 1 else {
            EVP_MD_CTX_free(context)
            throw CryptoError("hashing")
        }
        self.context = context
    }

    deinit { EVP_MD_CTX_free(context) }

    package final func update(_ bytes: Bytes) throws(CryptoError) {
        let done = bytes.withUnsafeBytes { EVP_DigestUpdate(context, $0.baseAddress, $0.count) }
        guard done == 1 else { throw CryptoError("hashing") }
    }

    /// Ends the use of the object.
    package final func finish() throws(CryptoError) -> Bytes {
        var (digest, length) = (Bytes(repeating: 0, count: Int(EVP_MAX_MD_SIZE)), UInt32(0))
        guard EVP_DigestFinal_ex(context, &digest, &length) == 1 else {
            throw CryptoError("hashing")
        }
        return Bytes(digest.prefix(Int(length)))
    }
}

package final class RunningSHA256: RunningDigest {
    package init() throws(CryptoError) { try super.init(.sha256) }
}
