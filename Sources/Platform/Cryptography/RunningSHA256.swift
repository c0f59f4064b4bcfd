import COpenSSL
import Primitives

/// SHA-256 of what comes piece by piece, through libcrypto's EVP interface. Of one thread.
package final class RunningSHA256 {
    private let context: OpaquePointer

    package init() throws(CryptoError) {
        guard let context = EVP_MD_CTX_new() else { throw CryptoError("SHA-256") }
        guard EVP_DigestInit_ex(context, EVP_sha256(), nil) == 1 else {
            EVP_MD_CTX_free(context)
            throw CryptoError("SHA-256")
        }
        self.context = context
    }

    deinit { EVP_MD_CTX_free(context) }

    package func update(_ bytes: Bytes) throws(CryptoError) {
        let done = bytes.withUnsafeBytes { EVP_DigestUpdate(context, $0.baseAddress, $0.count) }
        guard done == 1 else { throw CryptoError("SHA-256") }
    }

    /// 32 bytes. Ends the use of the object.
    package func finish() throws(CryptoError) -> Bytes {
        var digest = Bytes(repeating: 0, count: 32)
        var length: UInt32 = 0
        guard EVP_DigestFinal_ex(context, &digest, &length) == 1, length == 32 else {
            throw CryptoError("SHA-256")
        }
        return digest
    }
}
