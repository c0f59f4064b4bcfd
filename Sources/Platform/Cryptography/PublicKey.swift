import COpenSSL
import Primitives

/// An RSA or ECDSA key that verifies the signatures of JSON Web Tokens (RFC 7518 §3).
package struct PublicKey: Sendable {
    package enum Curve: Sendable {
        case p256, p384

        var coordinateBytes: Int { self == .p256 ? 32 : 48 }
    }

    package enum Digest: Sendable { case sha256, sha384, sha512 }

    private enum Numbers {
        case rsa(modulus: Bytes, exponent: Bytes)
        case ec(Curve, point: Bytes)
    }

    private let numbers: Numbers

    /// Both numbers are big-endian. Returns nil unless the modulus has 2,048 to 16,384 bits and the exponent is odd
    /// and above 1: with an exponent of 1, anyone could sign.
    package init?(modulus: Bytes, exponent: Bytes) {
        self.init(.rsa(modulus: modulus, exponent: exponent))
    }

    /// Returns nil unless the point is on the curve.
    package init?(_ curve: Curve, x: Bytes, y: Bytes) {
        guard x.count == curve.coordinateBytes, y.count == x.count else { return nil }
        self.init(.ec(curve, point: [0x04] + x + y))
    }

    private init?(_ numbers: Numbers) {
        guard let key = Self.load(numbers) else { return nil }
        EVP_PKEY_free(key)
        self.numbers = numbers
    }

    /// - Parameters:
    ///   - signature: for ECDSA, R and S side by side.
    ///   - isPSS: for RSA, PSS with a salt as long as the digest, in place of PKCS #1 v1.5.
    package func accepts(_ signature: Bytes, of message: Bytes, digest: Digest, isPSS: Bool) -> Bool
    {
        let (context, key) = (EVP_MD_CTX_new(), Self.load(numbers))
        defer {
            EVP_MD_CTX_free(context)
            EVP_PKEY_free(key)
            ERR_clear_error()
        }
        let hash =
            switch digest {
            case .sha256: EVP_sha256()
            case .sha384: EVP_sha384()
            case .sha512: EVP_sha512()
            }
        var options: OpaquePointer?
        guard let key, let encoded = encoded(signature, for: key), context != nil,
            EVP_DigestVerifyInit(context, &options, hash, nil, key) == 1,
            !isPSS
                || EVP_PKEY_CTX_set_rsa_padding(options, RSA_PKCS1_PSS_PADDING) == 1
                    && EVP_PKEY_CTX_set_rsa_pss_saltlen(options, RSA_PSS_SALTLEN_DIGEST) == 1
        else { return false }
        return EVP_DigestVerify(context, encoded, encoded.count, message, message.count) == 1
    }

    /// The signature as libcrypto takes it: in DER for ECDSA. Nil if it has the wrong length.
    private func encoded(_ signature: Bytes, for key: OpaquePointer) -> Bytes? {
        guard case .ec(let curve, _) = numbers else {
            return signature.count == EVP_PKEY_get_size(key) ? signature : nil
        }
        let half = curve.coordinateBytes
        guard signature.count == 2 * half, let pair = ECDSA_SIG_new() else { return nil }
        defer { ECDSA_SIG_free(pair) }
        let r = BN_bin2bn(signature, Int32(half), nil)
        let s = BN_bin2bn(Bytes(signature[half...]), Int32(half), nil)
        guard ECDSA_SIG_set0(pair, r, s) == 1 else {
            for number in [r, s] { BN_free(number) }
            return nil
        }
        var der = Bytes(repeating: 0, count: Int(max(0, i2d_ECDSA_SIG(pair, nil))))
        let written = der.withUnsafeMutableBufferPointer { buffer in
            var cursor = buffer.baseAddress
            return buffer.isEmpty ? -1 : i2d_ECDSA_SIG(pair, &cursor)
        }
        return written == der.count ? der : nil
    }

    /// The caller frees the key.
    private static func load(_ numbers: Numbers) -> OpaquePointer? {
        switch numbers {
        case .rsa(let modulus, let exponent):
            let n = BN_bin2bn(modulus, Int32(modulus.count), nil)
            let e = BN_bin2bn(exponent, Int32(exponent.count), nil)
            defer { for number in [n, e] { BN_free(number) } }
            guard n != nil, e != nil, (2048...16384).contains(BN_num_bits(n)), BN_is_odd(n) == 1,
                (2...64).contains(BN_num_bits(e)), BN_is_odd(e) == 1
            else { return nil }
            return load("RSA") {
                OSSL_PARAM_BLD_push_BN($0, name("n"), n) == 1
                    && OSSL_PARAM_BLD_push_BN($0, name("e"), e) == 1
            }
        case .ec(let curve, let point):
            let group = name(curve == .p256 ? "P-256" : "P-384")
            return point.withUnsafeBytes { point in
                load("EC") {
                    OSSL_PARAM_BLD_push_utf8_string($0, name("group"), group, 0) == 1
                        && OSSL_PARAM_BLD_push_octet_string(
                            $0, name("pub"), point.baseAddress, point.count) == 1
                }
            }
        }
    }

    /// A builder keeps the pointers that it is given, so names must outlive the call.
    private static func name(_ text: StaticString) -> UnsafePointer<CChar> {
        UnsafeRawPointer(text.utf8Start).assumingMemoryBound(to: CChar.self)
    }

    private static func load(_ type: String, _ push: (OpaquePointer) -> Bool) -> OpaquePointer? {
        let (builder, context) = (OSSL_PARAM_BLD_new(), EVP_PKEY_CTX_new_from_name(nil, type, nil))
        defer {
            OSSL_PARAM_BLD_free(builder)
            EVP_PKEY_CTX_free(context)
            ERR_clear_error()
        }
        guard let builder, context != nil, push(builder),
            let parameters = OSSL_PARAM_BLD_to_param(builder)
        else { return nil }
        defer { OSSL_PARAM_free(parameters) }
        let publicParts = OSSL_KEYMGMT_SELECT_PUBLIC_KEY | OSSL_KEYMGMT_SELECT_DOMAIN_PARAMETERS
        var key: OpaquePointer?
        guard EVP_PKEY_fromdata_init(context) == 1,
            EVP_PKEY_fromdata(context, &key, publicParts, parameters) == 1
        else { return nil }
        return key
    }
}
