import Cryptography
import JSON
import NHSRecords

/// An order's whole content, which only a `SignatureVerifier` reads.
package struct UnverifiedOrder {
    fileprivate let content: JSONValue

    package init(_ content: JSONValue) { self.content = content }
}

/// Decides whether an order is what a trusted prescriber signed (docs/operations/signatures.md).
/// Times are in seconds since 1970.
package struct SignatureVerifier {
    private static let clockSkewSeconds = 300
    private static let rsaBitsMin = 2_048

    private let authorities: TrustedAuthorities
    private let revocations: RevocationCheck?
    private let requiresOwnCertificate: Bool

    package init(
        authorities: TrustedAuthorities, revocations: RevocationCheck?,
        requiresOwnCertificate: Bool
    ) {
        self.authorities = authorities
        self.revocations = revocations
        self.requiresOwnCertificate = requiresOwnCertificate
    }

    /// - Returns: warnings.
    package func verify(_ whole: UnverifiedOrder, received: Int, now: Int) throws(SignatureFault)
        -> [String]
    {
        let order = SignedOrder(whole.content)
        let (xml, signed) = try order.signature()
        let known: TrustedSigner? = TrustedSigner.known(xml.certificates)
        let certificates: [X509Certificate] =
            known?.certificates ?? xml.certificates.compactMap { X509Certificate(der: $0) }
        guard let signer = certificates.first, certificates.count == xml.certificates.count else {
            throw SignatureFault("X509Certificate is not a certificate")
        }
        guard try order.digest(xml.algorithm, signedAt: signed) == xml.digest else {
            throw SignatureFault(
                "the digest does not match: the order has changed since $prepare, or signature.when is not its timestamp"
            )
        }
        guard signer.rsaBits >= Self.rsaBitsMin, signer.allowsSigning else {
            throw SignatureFault("the certificate needs an RSA signing key of at least 2048 bits")
        }
        let info = xml.algorithm.signedInfo(digest: xml.digest)
        guard signer.accepts(xml.value, of: info, hash: xml.algorithm.signatureHash) else {
            throw SignatureFault(
                "SignatureValue was not made with the certificate's key and \(xml.algorithm.rawValue)"
            )
        }
        guard signed <= received + Self.clockSkewSeconds else {
            throw SignatureFault("the time of signing is after the order arrived")
        }
        // The signer chooses the time of signing, so only the arrival shows that it was not back-dated.
        var chain: [X509Certificate] = []
        for (time, event) in [(signed, "was signed"), (received, "arrived")] {
            if let known, known.isTrusted(by: authorities, at: time) {
                chain = known.chain
            } else {
                do {
                    chain = try TrustedSigner(
                        certificates, encoded: xml.certificates, by: authorities, at: time
                    ).chain
                } catch {
                    throw SignatureFault(
                        "the certificate was not trusted when the order \(event) (\(error))")
                }
            }
            if signed <= received, !chain.contains(where: { $0.hasExpired(at: received) }) { break }
        }
        return try checkRevocation(of: chain, at: max(signed, received), now: now)
            + checkOwner(of: signer, order)
    }

    private func checkRevocation(of chain: [X509Certificate], at time: Int, now: Int)
        throws(SignatureFault) -> [String]
    {
        let verdict: RevocationCheck.Verdict?
        do { verdict = try revocations?.verdict(on: chain, at: time, now: now) } catch {
            throw SignatureFault("its revocation cannot be checked (\(error))")
        }
        let unchecked =
            "The signature's certificate was not checked against a current revocation list"
        switch verdict {
        case nil, .notRevoked(.current): return []
        case .notRevoked(.overdue): return [unchecked]
        case .notRevoked(.uncovered):
            return ["\(unchecked): no list covers it or its authority, so it may be revoked"]
        case .revoked(let depth):
            throw SignatureFault(
                "the certificate\(depth == 0 ? "" : "'s authority") is revoked", isRevocation: true)
        }
    }

    /// A smartcard's common name is its holder's SDS user ID, an underscore and a name.
    private func checkOwner(of signer: X509Certificate, _ order: SignedOrder) throws(SignatureFault)
        -> [String]
    {
        let isOwn = order.isRequested(by: String(signer.commonName.prefix { $0 != "_" }))
        if isOwn, signer.allowsNonRepudiation, !signer.isAuthority { return [] }
        let reason =
            isOwn
            ? "the certificate is not a person's certificate for non-repudiation"
            : "the certificate does not name the prescriber's SDS user ID"
        if requiresOwnCertificate { throw SignatureFault(reason) }
        return ["The signature verifies, but \(reason)"]
    }
}

extension SignedOrder {
    package func digest(_ algorithm: XMLSignature.Algorithm, signedAt time: Int)
        throws(SignatureFault)
        -> [UInt8]
    {
        let form = try canonicalForm(signedAt: time)
        do { return try algorithm.signatureHash.digest(of: form) } catch {
            throw SignatureFault("\(error)")
        }
    }
}

extension XMLSignature.Algorithm {
    fileprivate var signatureHash: SignatureHash { self == .rs1 ? .sha1 : .sha256 }
}
