import TextFiles

/// A file of certificate revocation lists, and the means to check their signatures. NIOSSL has no
/// API for that, and this target must not link libcrypto, because `SpineClient` depends on it.
package struct RevocationListFile: Sendable {
    /// Whether the key of the `issuer` certificate signed `object`. Both are in DER.
    package typealias SignatureCheck = @Sendable (_ object: [UInt8], _ issuer: [UInt8]) -> Bool
    /// From the lists and the CAs, makes a test of whether the lists' scopes cover a certificate of `issuer`.
    package typealias Coverage =
        @Sendable (_ lists: [[UInt8]], _ authorities: [[UInt8]]) -> SignatureCheck

    let path: String
    let isListSigned: SignatureCheck
    let isCertificateSigned: SignatureCheck
    let coverage: Coverage

    package init(
        path: String, isListSigned: @escaping SignatureCheck,
        isCertificateSigned: @escaping SignatureCheck, coverage: @escaping Coverage
    ) {
        self.path = path
        self.isListSigned = isListSigned
        self.isCertificateSigned = isCertificateSigned
        self.coverage = coverage
    }
}

/// The serial numbers that each CA of a CA file has revoked.
struct Revocations: Sendable {
    private struct Authority {
        var certificate: CertificateFields
        var revoked: Set<SerialNumber> = []
        /// This CA or one above it is revoked.
        var isRevoked = false
        var hasScopedList = false
    }

    private let file: RevocationListFile
    private let authorityFile: String
    private var authorities: [Authority]
    /// nil unless a list has a scope.
    private var covers: RevocationListFile.SignatureCheck?
    /// The earliest of the lists, in seconds since the Unix epoch.
    let nextUpdate: Int?

    /// Blocks: reads the file.
    init(_ file: RevocationListFile, authorities trusted: TrustedAuthorities)
        throws(TransportSecurityError)
    {
        let bytes = try PEMFile.read(file.path)
        let lists: [RevocationList]
        do throws(TransportSecurityError) {
            lists = try RevocationList.parse(file: bytes)
        } catch {
            // A list in DER starts with a SEQUENCE.
            let fault: TextError? = bytes.first == 0x30 ? nil : TextFile.fault(in: bytes)
            let cause: String = fault.map { "it \($0)" } ?? "\(error)"
            throw TransportSecurityError("cannot use the CRL in \(file.path): \(cause)")
        }
        self.file = file
        authorityFile = trusted.file
        authorities = trusted.certificates.map { Authority(certificate: $0) }
        nextUpdate = lists.compactMap(\.nextUpdate).min()
        for list in lists {
            let signers = authorities.indices.filter {
                file.isListSigned(list.der, authorities[$0].certificate.der)
            }
            guard !signers.isEmpty else {
                throw TransportSecurityError(
                    "cannot use the CRL in \(file.path): it is not signed by a CA in \(trusted.file)"
                )
            }
            for index in signers {
                authorities[index].revoked.formUnion(list.revoked)
                if list.isScoped { authorities[index].hasScopedList = true }
            }
        }
        if lists.contains(where: \.isScoped) {
            covers = file.coverage(lists.map(\.der), trusted.certificates.map(\.der))
        }
        markRevokedAuthorities()
    }

    /// NIOSSL exposes only the first certificate of a verified chain. An intermediate that is
    /// missing from the CA file could therefore be revoked unnoticed, so its certificates are refused.
    ///
    /// - Returns: false if its CA's lists are all for other certificates, or for only some reasons.
    @discardableResult
    func check(_ certificate: CertificateFields) throws(TransportSecurityError) -> Bool {
        let issuers = issuers(of: certificate)
        guard !issuers.isEmpty else {
            throw TransportSecurityError(
                "cannot check \(certificate.label) for revocation: its issuer is not in "
                    + authorityFile)
        }
        for issuer in issuers.map({ authorities[$0] }) {
            if issuer.revoked.contains(certificate.serialNumber) {
                throw TransportSecurityError("\(certificate.label) is revoked by \(file.path)")
            }
            if issuer.isRevoked {
                throw TransportSecurityError(
                    "the CA of \(certificate.label) is revoked by \(file.path)")
            }
        }
        return issuers.map { authorities[$0] }.contains {
            !$0.hasScopedList || covers?(certificate.der, $0.certificate.der) == true
        }
    }

    private mutating func markRevokedAuthorities() {
        let parents: [[Int]] = authorities.map {
            $0.certificate.isIntermediateCA ? issuers(of: $0.certificate) : []
        }
        // Each pass reaches one level further down.
        for _ in authorities.indices {
            for index in authorities.indices {
                let serialNumber = authorities[index].certificate.serialNumber
                let isRevoked = parents[index].contains {
                    authorities[$0].isRevoked || authorities[$0].revoked.contains(serialNumber)
                }
                authorities[index].isRevoked = isRevoked
            }
        }
    }

    /// The signature decides. Names only narrow the search, because one name has several encodings.
    private func issuers(of certificate: CertificateFields) -> [Int] {
        let all = Array(authorities.indices)
        let named = all.filter { authorities[$0].certificate.subject == certificate.issuer }
        return (named.isEmpty ? all : named).filter {
            file.isCertificateSigned(certificate.der, authorities[$0].certificate.der)
        }
    }
}
