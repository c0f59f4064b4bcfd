import COpenSSL
import Primitives

/// A certificate revocation list (RFC 5280 §5) that a trusted authority has signed. Times are in seconds since 1970.
package final class AuthorityRevocations: @unchecked Sendable {
    package struct Entry: Sendable {
        package let time: Int
        /// The key may have been in other hands before `time`.
        package let isCompromise: Bool
    }

    package let authority: X509Certificate
    /// Unchanged after `init`.
    private let list: OpaquePointer

    /// The lists in a PEM or DER file, without those of other authorities.
    package static func read(_ file: Bytes, of authorities: TrustedAuthorities) throws(KeyError)
        -> [AuthorityRevocations]
    {
        var lists: [AuthorityRevocations] = []
        for der in try PEM.objects("X509 CRL", in: file) {
            if let list = try AuthorityRevocations(der, authorities) { lists.append(list) }
        }
        return lists
    }

    private init?(_ der: Bytes, _ authorities: TrustedAuthorities) throws(KeyError) {
        defer { ERR_clear_error() }
        guard let list = PEM.decode(whole: der, d2i_X509_CRL, free: X509_CRL_free) else {
            throw KeyError("it is not a valid revocation list")
        }
        let named = authorities.certificates.filter {
            X509_NAME_cmp(X509_get_subject_name($0.certificate), X509_CRL_get_issuer(list)) == 0
        }
        let signer = named.first {
            $0.allows(KU_CRL_SIGN) && X509_CRL_verify(list, X509_get0_pubkey($0.certificate)) == 1
        }
        guard let signer else {
            X509_CRL_free(list)
            guard let name = named.first?.commonName else { return nil }
            throw KeyError("a list in the name of \(name.debugDescription) lacks its signature")
        }
        (self.list, authority) = (list, signer)
        // The first lookup sorts the entries, which no request should wait for.
        _ = entry(for: signer)
    }

    deinit { X509_CRL_free(list) }

    package var issued: Int { X509Certificate.seconds(X509_CRL_get0_lastUpdate(list)) ?? 0 }
    package var nextUpdate: Int? { X509Certificate.seconds(X509_CRL_get0_nextUpdate(list)) }

    /// A delta list has only the changes since another list.
    package var isDelta: Bool { X509_CRL_get_ext_by_NID(list, NID_delta_crl, -1) >= 0 }

    package func isSigned(by other: X509Certificate) -> Bool {
        defer { ERR_clear_error() }
        return EVP_PKEY_eq(
            X509_get0_pubkey(authority.certificate), X509_get0_pubkey(other.certificate)) == 1
    }

    package func entry(for certificate: X509Certificate) -> Entry? {
        var found: OpaquePointer?
        guard X509_CRL_get0_by_cert(list, &found, certificate.certificate) == 1 else { return nil }
        let code = X509_REVOKED_get_ext_d2i(found, NID_crl_reason, nil, nil)?
            .assumingMemoryBound(to: ASN1_ENUMERATED.self)
        defer { ASN1_ENUMERATED_free(code) }
        let compromises = [
            CRL_REASON_KEY_COMPROMISE, CRL_REASON_CA_COMPROMISE, CRL_REASON_AA_COMPROMISE,
        ]
        return Entry(
            time: X509Certificate.seconds(X509_REVOKED_get0_revocationDate(found)) ?? 0,
            isCompromise: compromises.contains(Int32(clamping: ASN1_ENUMERATED_get(code))))
    }
}
