import COpenSSL
import Primitives

/// An X25519 (RFC 7748) or Ed25519 (RFC 8032) key in libcrypto. It is never changed, so threads can share it.
final class CurveKey: @unchecked Sendable {
    enum Curve {
        case x25519, ed25519

        var id: Int32 { self == .x25519 ? EVP_PKEY_X25519 : EVP_PKEY_ED25519 }
    }

    private let key: OpaquePointer

    init(_ curve: Curve, secret: Bytes) throws(CryptoError) {
        guard let key = EVP_PKEY_new_raw_private_key(curve.id, nil, secret, secret.count) else {
            throw CryptoError("loading a private key")
        }
        self.key = key
    }

    init(_ curve: Curve, publicKey: Bytes) throws(CryptoError) {
        guard let key = EVP_PKEY_new_raw_public_key(curve.id, nil, publicKey, publicKey.count)
        else { throw CryptoError("loading a public key") }
        self.key = key
    }

    deinit { EVP_PKEY_free(key) }

    func publicKey() throws(CryptoError) -> Bytes {
        var (bytes, length) = (Bytes(repeating: 0, count: 32), 32)
        guard EVP_PKEY_get_raw_public_key(key, &bytes, &length) == 1 else {
            throw CryptoError("deriving a public key")
        }
        return bytes
    }

    /// libcrypto fails if the result is all zeroes, as age requires.
    func sharedSecret(with peer: Bytes) throws(CryptoError) -> Bytes {
        let other = try CurveKey(.x25519, publicKey: peer)
        let context = EVP_PKEY_CTX_new(key, nil)
        defer { withExtendedLifetime(other) { EVP_PKEY_CTX_free(context) } }
        var (secret, length) = (Bytes(repeating: 0, count: 32), 32)
        guard context != nil, EVP_PKEY_derive_init(context) == 1,
            EVP_PKEY_derive_set_peer(context, other.key) == 1,
            EVP_PKEY_derive(context, &secret, &length) == 1
        else { throw CryptoError("X25519") }
        return secret
    }

    func signature(of message: Bytes) throws(CryptoError) -> Bytes {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var (signature, length) = (Bytes(repeating: 0, count: 64), 64)
        guard context != nil, EVP_DigestSignInit(context, nil, nil, nil, key) == 1,
            EVP_DigestSign(context, &signature, &length, message, message.count) == 1
        else { throw CryptoError("Ed25519") }
        return signature
    }

    func accepts(_ signature: Bytes, of message: Bytes) -> Bool {
        let context = EVP_MD_CTX_new()
        defer {
            EVP_MD_CTX_free(context)
            ERR_clear_error()
        }
        return context != nil && EVP_DigestVerifyInit(context, nil, nil, nil, key) == 1
            && EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }
}
