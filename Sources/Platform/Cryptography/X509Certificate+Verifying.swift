import COpenSSL
import Primitives

/// The hash of an RSA signature.
package enum SignatureHash: Sendable {
    case sha1, sha256

    fileprivate var method: OpaquePointer? { self == .sha1 ? EVP_sha1() : EVP_sha256() }

    package func digest(of content: Bytes) throws(CryptoError) -> Bytes {
        var digest = Bytes(repeating: 0, count: self == .sha1 ? 20 : 32)
        guard EVP_Digest(content, content.count, &digest, nil, method, nil) == 1 else {
            throw CryptoError("hashing")
        }
        return digest
    }
}

extension X509Certificate {
    /// Empty if it has none.
    package var commonName: String {
        let subject = X509_get_subject_name(certificate)
        let index = X509_NAME_get_index_by_NID(subject, NID_commonName, -1)
        guard let entry = X509_NAME_get_entry(subject, index) else { return "" }
        var text: UnsafeMutablePointer<UInt8>?
        let count = ASN1_STRING_to_UTF8(&text, X509_NAME_ENTRY_get_data(entry))
        defer { CRYPTO_free(text, nil, 0) }
        return String(
            decoding: UnsafeBufferPointer(start: text, count: Int(max(0, count))), as: UTF8.self)
    }

    /// In seconds since 1970.
    package var expiry: Int { Self.seconds(X509_get0_notAfter(certificate)) ?? 0 }

    /// A certificate without the extension Key Usage allows every use.
    package var allowsNonRepudiation: Bool { allows(KU_NON_REPUDIATION) }
    package var allowsSigning: Bool { allows(KU_NON_REPUDIATION | KU_DIGITAL_SIGNATURE) }

    func allows(_ usages: Int32) -> Bool { X509_get_key_usage(certificate) & UInt32(usages) != 0 }

    /// 0 for another kind of key.
    package var rsaBits: Int {
        defer { ERR_clear_error() }
        guard let key = X509_get0_pubkey(certificate), EVP_PKEY_is_a(key, "RSA") == 1 else {
            return 0
        }
        return Int(EVP_PKEY_get_bits(key))
    }

    /// For RSA, the padding is PKCS #1 v1.5.
    package func accepts(_ signature: Bytes, of message: Bytes, hash: SignatureHash) -> Bool {
        let context = EVP_MD_CTX_new()
        defer {
            EVP_MD_CTX_free(context)
            ERR_clear_error()
        }
        guard context != nil, let key = X509_get0_pubkey(certificate),
            EVP_DigestVerifyInit(context, nil, hash.method, nil, key) == 1
        else { return false }
        return EVP_DigestVerify(context, signature, signature.count, message, message.count) == 1
    }

    static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> Int? {
        let epoch = ASN1_TIME_set(nil, 0)
        defer { ASN1_TIME_free(epoch) }
        var (days, seconds): (Int32, Int32) = (0, 0)
        guard time != nil, epoch != nil, ASN1_TIME_diff(&days, &seconds, epoch, time) == 1 else {
            return nil
        }
        return Int(days) * 86_400 + Int(seconds)
    }
}
