import COpenSSL
import Primitives

/// The private key of a certificate or of a token issuer.
package final class PrivateKey {
    let key: OpaquePointer

    /// A new key on P-256.
    package init() throws(CryptoError) {
        let context = EVP_PKEY_CTX_new_from_name(nil, "EC", nil)
        defer { EVP_PKEY_CTX_free(context) }
        var key: OpaquePointer?
        guard context != nil, EVP_PKEY_keygen_init(context) == 1,
            EVP_PKEY_CTX_set_group_name(context, "P-256") == 1,
            EVP_PKEY_generate(context, &key) == 1, let key
        else { throw CryptoError("generating a key") }
        self.key = key
    }

    /// A key of any type. Returns nil for an encrypted one, without asking for its password.
    package init?(pem: Bytes) {
        let key = PEM.read(pem) { PEM_read_bio_PrivateKey($0, nil, { _, _, _, _ in -1 }, nil) }
        guard let key else { return nil }
        self.key = key
    }

    deinit { EVP_PKEY_free(key) }

    /// As PKCS #8.
    package func pem() throws(CryptoError) -> String {
        try PEM.write { PEM_write_bio_PrivateKey($0, key, nil, nil, 0, nil, nil) }
    }

    /// The public point; nil unless the key is on P-256.
    package var p256Point: (x: Bytes, y: Bytes)? {
        var (x, y): (OpaquePointer?, OpaquePointer?)
        defer {
            for number in [x, y] { BN_free(number) }
            ERR_clear_error()
        }
        var group = [CChar](repeating: 0, count: 64)
        guard EVP_PKEY_get_group_name(key, &group, group.count, nil) == 1,
            OBJ_txt2nid(group) == NID_X9_62_prime256v1,
            EVP_PKEY_get_bn_param(key, "qx", &x) == 1, EVP_PKEY_get_bn_param(key, "qy", &y) == 1,
            let x = Self.padded(x), let y = Self.padded(y)
        else { return nil }
        return (x, y)
    }

    /// ECDSA with SHA-256, as R and S side by side (RFC 7518 §3.4). The key must be on P-256.
    package func es256Signature(of message: Bytes) throws(CryptoError) -> Bytes {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var length = Int(EVP_PKEY_get_size(key))
        var der = Bytes(repeating: 0, count: length)
        guard context != nil, EVP_DigestSignInit(context, nil, EVP_sha256(), nil, key) == 1,
            EVP_DigestSign(context, &der, &length, message, message.count) == 1
        else { throw CryptoError("ES256") }
        let pair = der.withUnsafeBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return d2i_ECDSA_SIG(nil, &cursor, length)
        }
        defer { ECDSA_SIG_free(pair) }
        guard pair != nil, let r = Self.padded(ECDSA_SIG_get0_r(pair)),
            let s = Self.padded(ECDSA_SIG_get0_s(pair))
        else { throw CryptoError("ES256") }
        return r + s
    }

    private static func padded(_ number: OpaquePointer?) -> Bytes? {
        var bytes = Bytes(repeating: 0, count: 32)
        return BN_bn2binpad(number, &bytes, 32) == 32 ? bytes : nil
    }
}
