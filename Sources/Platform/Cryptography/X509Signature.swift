import COpenSSL
import Primitives

/// Checks who signed a certificate or a revocation list. All arguments are in DER; one that cannot
/// be parsed gives false.
package enum X509Signature {
    package static func isValid(certificate der: Bytes, issuer: Bytes) -> Bool {
        let certificate = PEM.decode(whole: der, d2i_X509, free: X509_free)
        defer { X509_free(certificate) }
        return withKey(of: issuer) { certificate != nil && X509_verify(certificate, $0) == 1 }
    }

    package static func isValid(revocationList der: Bytes, issuer: Bytes) -> Bool {
        let list = PEM.decode(whole: der, d2i_X509_CRL, free: X509_CRL_free)
        defer { X509_CRL_free(list) }
        return withKey(of: issuer) { list != nil && X509_CRL_verify(list, $0) == 1 }
    }

    private static func withKey(of der: Bytes, _ verify: (OpaquePointer) -> Bool) -> Bool {
        let certificate = PEM.decode(whole: der, d2i_X509, free: X509_free)
        defer {
            X509_free(certificate)
            ERR_clear_error()
        }
        guard certificate != nil, let key = X509_get0_pubkey(certificate) else { return false }
        return verify(key)
    }
}
