import COpenSSL
import Primitives

/// Certificate authorities that an operator has named. Each is a trust anchor, whether or not it is a root.
/// Nothing is fetched, and the system's authorities do not count.
package final class TrustedAuthorities: @unchecked Sendable {
    package let certificates: [X509Certificate]
    /// Unchanged after `init`. libcrypto locks it for lookups.
    private let store: OpaquePointer?

    /// The text form of the certificates in a PEM or DER file: each in base64, separated by commas.
    package static func text(ofFile file: Bytes) throws(KeyError) -> String {
        try PEM.objects("CERTIFICATE", in: file).map(Base64.standard.encode).joined(separator: ",")
    }

    package init(text: String) throws(KeyError) {
        var found: [X509Certificate] = []
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            guard let der = Base64.standard.decode(leniently: String(part)),
                let certificate = X509Certificate(der: der)
            else { throw KeyError("certificate \(found.count + 1) is not valid X.509") }
            guard X509_check_ca(certificate.certificate) > 0 else {
                throw KeyError(
                    "\(certificate.commonName.debugDescription) is not a certificate authority")
            }
            found.append(certificate)
        }
        (certificates, store) = (found, X509_STORE_new())
        for each in found where store == nil || X509_STORE_add_cert(store, each.certificate) != 1 {
            throw KeyError(CryptoError("trusting a certificate").description)
        }
    }

    deinit { X509_STORE_free(store) }

    /// Validates a path as RFC 5280 §6 does, apart from revocation.
    ///
    /// - Parameter time: in seconds since 1970.
    /// - Returns: the signer, then its issuers as far as they are known.
    package func chain(of signer: X509Certificate, through others: [X509Certificate], at time: Int)
        throws(KeyError) -> [X509Certificate]
    {
        let (context, untrusted) = (X509_STORE_CTX_new(), OPENSSL_sk_new_null())
        defer {
            X509_STORE_CTX_free(context)
            OPENSSL_sk_free(untrusted)
            ERR_clear_error()
            withExtendedLifetime((signer, others)) {}
        }
        for each in others { OPENSSL_sk_push(untrusted, UnsafeRawPointer(each.certificate)) }
        guard context != nil,
            X509_STORE_CTX_init(context, store, signer.certificate, untrusted) == 1
        else { throw KeyError(CryptoError("verifying a certificate").description) }
        X509_STORE_CTX_set_flags(context, UInt(X509_V_FLAG_PARTIAL_CHAIN))
        X509_STORE_CTX_set_time(context, 0, time)
        guard X509_verify_cert(context) == 1 else {
            let code = Int(X509_STORE_CTX_get_error(context))
            throw KeyError(String(cString: X509_verify_cert_error_string(code)))
        }
        let (path, known) = (X509_STORE_CTX_get0_chain(context), certificates + [signer] + others)
        var chain: [X509Certificate] = (0..<OPENSSL_sk_num(path)).compactMap { index in
            let link = OpaquePointer(OPENSSL_sk_value(path, index))
            return known.first { X509_cmp($0.certificate, link) == 0 }
        }
        // libcrypto stops at the first anchor, but an authority above it may have been revoked.
        while let top = chain.last,
            let next = certificates.first(where: { each in
                !chain.contains { $0 === each }
                    && X509_check_issued(each.certificate, top.certificate) == X509_V_OK
            })
        {
            chain.append(next)
        }
        return chain
    }
}
