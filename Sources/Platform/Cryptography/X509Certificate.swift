import COpenSSL
import Primitives

/// An X.509 certificate that is issued, issues others or is verified. It is unchanged after `init`.
package final class X509Certificate: @unchecked Sendable {
    /// An extension's name and value, as x509v3_config(5) writes them.
    package typealias Extension = (name: String, value: String)

    let certificate: OpaquePointer

    package init?(der: Bytes) {
        guard let certificate = PEM.decode(whole: der, d2i_X509, free: X509_free) else {
            return nil
        }
        self.certificate = certificate
    }

    package init?(pem: Bytes) {
        let certificate = PEM.read(pem) { PEM_read_bio_X509($0, nil, { _, _, _, _ in -1 }, nil) }
        guard let certificate else { return nil }
        self.certificate = certificate
    }

    /// Signs a new certificate for `key`, with a random serial number and key identifiers.
    ///
    /// - Parameters:
    ///   - start: seconds since 1970, as is `end`. A certificate never outlives its issuer.
    ///   - issuer: nil for a self-signed certificate.
    package init(
        commonName: String, key: PrivateKey, start: Int, end: Int, extensions: [Extension],
        issuer: (certificate: X509Certificate, key: PrivateKey)?
    ) throws(CryptoError) {
        let serialBytes = try Crypto.randomBytes(16)
        guard let new = X509_new() else { throw CryptoError("creating a certificate") }
        certificate = new
        let signer = issuer?.certificate.certificate ?? new
        let serial = BN_bin2bn(serialBytes, Int32(serialBytes.count), nil)
        defer { BN_free(serial) }
        let name = Bytes(commonName.utf8)
        guard X509_set_version(new, Int(X509_VERSION_3)) == 1, serial != nil,
            BN_to_ASN1_INTEGER(serial, X509_get_serialNumber(new)) != nil,
            X509_NAME_add_entry_by_NID(
                X509_get_subject_name(new), NID_commonName, V_ASN1_UTF8STRING, name,
                Int32(name.count), -1, 0) == 1,
            X509_set_issuer_name(new, X509_get_subject_name(signer)) == 1,
            ASN1_TIME_set(X509_getm_notBefore(new), start) != nil,
            ASN1_TIME_set(X509_getm_notAfter(new), end) != nil,
            issuer?.certificate.hasExpired(at: end) != true
                || X509_set1_notAfter(new, X509_get0_notAfter(signer)) == 1,
            X509_set_pubkey(new, key.key) == 1
        else { throw CryptoError("creating a certificate") }

        var extensions = extensions + [("subjectKeyIdentifier", "hash")]
        if issuer != nil, X509_get0_subject_key_id(signer) != nil {
            extensions.append(("authorityKeyIdentifier", "keyid:always"))
        }
        var context = X509V3_CTX()
        X509V3_set_ctx(&context, signer, new, nil, nil, 0)
        for (name, value) in extensions {
            let encoded = X509V3_EXT_nconf(nil, &context, name, value)
            defer { X509_EXTENSION_free(encoded) }
            guard encoded != nil, X509_add_ext(new, encoded, -1) == 1 else {
                throw CryptoError("adding the extension \(name)")
            }
        }
        // Without a digest, libcrypto takes the one that fits the key's type.
        guard X509_sign(new, (issuer?.key ?? key).key, nil) > 0 else {
            throw CryptoError("signing a certificate")
        }
    }

    deinit { X509_free(certificate) }

    package func pem() throws(CryptoError) -> String {
        try PEM.write { PEM_write_bio_X509($0, certificate) }
    }

    /// Whether its basic constraints say so.
    package var isAuthority: Bool { X509_get_extension_flags(certificate) & UInt32(EXFLAG_CA) != 0 }

    package func hasExpired(at seconds: Int) -> Bool {
        ASN1_TIME_cmp_time_t(X509_get0_notAfter(certificate), seconds) <= 0
    }

    package func belongs(to key: PrivateKey) -> Bool {
        defer { ERR_clear_error() }
        return X509_check_private_key(certificate, key.key) == 1
    }
}
