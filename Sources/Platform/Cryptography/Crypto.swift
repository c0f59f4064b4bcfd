import COpenSSL
import Primitives

package struct CryptoError: Error, Equatable, Sendable, CustomStringConvertible {
    package var operation: String
    package var reason: String

    package var description: String { "\(operation) failed: \(reason)" }

    /// Takes the reason from libcrypto's error queue for this thread.
    init(_ operation: String) {
        self.operation = operation
        let code = ERR_get_error()
        ERR_clear_error()
        var text = [CChar](repeating: 0, count: 256)
        ERR_error_string_n(code, &text, text.count)
        let message = text.prefix { $0 != 0 }.map(UInt8.init(bitPattern:))
        reason = code == 0 ? "no reason given" : String(decoding: message, as: UTF8.self)
    }
}

/// Hashes, key derivation and randomness from the system's libcrypto.
package enum Crypto {
    /// With `EVP_sha256()`, libcrypto looks the algorithm up for each use, which costs more than hashing a short text.
    nonisolated(unsafe) private static let sha256Algorithm: OpaquePointer? =
        EVP_MD_fetch(nil, "SHA2-256", nil) ?? EVP_sha256()

    /// Other modules cannot specialise the generic form.
    package static func sha256(_ content: Bytes) throws(CryptoError) -> Bytes {
        try sha256(content[...])
    }

    package static func sha256(_ content: some Collection<UInt8>) throws(CryptoError) -> Bytes {
        var digest = Bytes(repeating: 0, count: 32)
        func hash(_ raw: UnsafeRawBufferPointer) -> Int32 {
            EVP_Digest(raw.baseAddress, raw.count, &digest, nil, sha256Algorithm, nil)
        }
        let done =
            content.withContiguousStorageIfAvailable { hash(UnsafeRawBufferPointer($0)) }
            ?? Array(content).withUnsafeBytes { hash($0) }
        guard done == 1 else { throw CryptoError("SHA-256") }
        return digest
    }

    /// Only for protocols that demand it as a checksum. nil if OpenSSL's configuration forbids it.
    package static func md5(_ content: Bytes) -> Bytes? {
        var digest = Bytes(repeating: 0, count: 16)
        guard EVP_Digest(content, content.count, &digest, nil, EVP_md5(), nil) == 1 else {
            ERR_clear_error()
            return nil
        }
        return digest
    }

    package static func hmacSHA256(key: Bytes, _ message: Bytes) throws(CryptoError) -> Bytes {
        var code = Bytes(repeating: 0, count: 32)
        guard HMAC(EVP_sha256(), key, Int32(key.count), message, message.count, &code, nil) != nil
        else { throw CryptoError("HMAC-SHA-256") }
        return code
    }

    /// HKDF-SHA-256 (RFC 5869) with 32 bytes of output.
    package static func hkdf(key: Bytes, salt: Bytes, info: String) throws(CryptoError) -> Bytes {
        let context = EVP_PKEY_CTX_new_id(EVP_PKEY_HKDF, nil)
        defer { EVP_PKEY_CTX_free(context) }
        var (output, length) = (Bytes(repeating: 0, count: 32), 32)
        guard context != nil, EVP_PKEY_derive_init(context) == 1,
            EVP_PKEY_CTX_set_hkdf_md(context, EVP_sha256()) == 1,
            salt.isEmpty || EVP_PKEY_CTX_set1_hkdf_salt(context, salt, Int32(salt.count)) == 1,
            EVP_PKEY_CTX_set1_hkdf_key(context, key, Int32(key.count)) == 1,
            EVP_PKEY_CTX_add1_hkdf_info(context, Bytes(info.utf8), Int32(info.utf8.count)) == 1,
            EVP_PKEY_derive(context, &output, &length) == 1
        else { throw CryptoError("HKDF") }
        return output
    }

    package static func randomBytes(_ count: Int) throws(CryptoError) -> Bytes {
        var bytes = Bytes(repeating: 0, count: count)
        guard RAND_bytes(&bytes, Int32(count)) == 1 else { throw CryptoError("random generation") }
        return bytes
    }

    /// Takes the same time wherever the two differ.
    package static func areEqual(_ a: Bytes, _ b: Bytes) -> Bool {
        a.count == b.count && CRYPTO_memcmp(a, b, a.count) == 0
    }
}
