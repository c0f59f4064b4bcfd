import COpenSSL
import Primitives

extension PrivateKey {
    /// The size of the modulus; nil unless it is an RSA key.
    package var rsaBits: Int? { EVP_PKEY_is_a(key, "RSA") == 1 ? Int(EVP_PKEY_get_bits(key)) : nil }

    /// RSASSA-PKCS1-v1_5 (RFC 8017 §8.2), with SHA-256 or SHA-1.
    package func rsaSignature(of message: Bytes, usesSHA1: Bool) throws(CryptoError) -> Bytes {
        let context = EVP_MD_CTX_new()
        defer { EVP_MD_CTX_free(context) }
        var length = Int(EVP_PKEY_get_size(key))
        var signature = Bytes(repeating: 0, count: length)
        guard context != nil, rsaBits != nil,
            EVP_DigestSignInit(context, nil, usesSHA1 ? EVP_sha1() : EVP_sha256(), nil, key) == 1,
            EVP_DigestSign(context, &signature, &length, message, message.count) == 1
        else { throw CryptoError("signing with RSA") }
        return Bytes(signature.prefix(length))
    }
}
