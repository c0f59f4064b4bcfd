import Glibc

/// A parsed certificate revocation list (RFC 5280 §5.1). Its signature is not checked here.
struct RevocationList: Sendable {
    /// The only critical extension that leaves the meaning of the entries unchanged (§5.2.5).
    private static let issuingDistributionPoint: [UInt8] = [0x55, 0x1D, 0x1C]
    private static let malformed = TransportSecurityError(
        "it is not a revocation list in DER or PEM, or it is truncated")

    let der: [UInt8]
    /// Seconds since the Unix epoch.
    private(set) var nextUpdate: Int?
    private(set) var revoked: Set<SerialNumber> = []

    /// - Parameter file: one or more lists, in PEM or DER.
    /// - Throws: the reason, without the file's name.
    static func parse(file: [UInt8]) throws(TransportSecurityError) -> [RevocationList] {
        var elements: [DERElement] = []
        guard let blocks = PEMFile.blocks(labelled: "X509 CRL", in: file) else { throw malformed }
        for der in blocks.isEmpty ? [file] : blocks {
            guard let found = DERElement.parse(der[...]), !found.isEmpty else { throw malformed }
            elements += found
        }
        var lists: [RevocationList] = []
        for element in elements { lists.append(try RevocationList(element)) }
        return lists
    }

    private init(_ list: DERElement) throws(TransportSecurityError) {
        typealias Tag = DERElement.Tag
        der = list.encoded
        let parts = list.children
        guard list.tag == Tag.sequence, parts.count == 3 else { throw Self.malformed }
        var fields = parts[0].children[...]
        func take(_ tags: UInt8...) -> DERElement? {
            guard let tag = fields.first?.tag, tags.contains(tag) else { return nil }
            return fields.popFirst()
        }
        // version?, signature, issuer, thisUpdate, nextUpdate?, entries?, [0] extensions?
        _ = take(Tag.integer)
        guard take(Tag.sequence) != nil, take(Tag.sequence) != nil,
            take(Tag.utcTime, Tag.generalizedTime) != nil
        else { throw Self.malformed }
        nextUpdate = take(Tag.utcTime, Tag.generalizedTime).flatMap(Self.seconds)
        guard let entries = DERElement.parse(take(Tag.sequence)?.content ?? []) else {
            throw Self.malformed
        }
        for entry in entries {
            // userCertificate, revocationDate, extensions?
            let items = entry.children
            guard (2...3).contains(items.count), items[0].tag == Tag.integer else {
                throw Self.malformed
            }
            if items.count == 3 { try Self.check(extensions: items[2]) }
            revoked.insert(SerialNumber(items[0].content))
        }
        if let tagged = take(0xA0) {
            guard let extensions = tagged.children.first else { throw Self.malformed }
            try Self.check(extensions: extensions)
        }
        guard fields.isEmpty else { throw Self.malformed }
    }

    /// A list with an unknown critical extension must not be used (§5.2, §5.3).
    private static func check(extensions: DERElement) throws(TransportSecurityError) {
        guard let elements = DERElement.parse(extensions.content) else { throw malformed }
        for element in elements {
            guard let found = DERExtension(element) else { throw malformed }
            guard !found.isCritical || found.identifier == issuingDistributionPoint else {
                throw TransportSecurityError(
                    "it has an unsupported critical extension, as delta and indirect lists do; "
                        + "use the CA's complete list")
            }
        }
    }

    /// `YYMMDDHHMMSSZ` or `YYYYMMDDHHMMSSZ` (§4.1.2.5).
    private static func seconds(_ time: DERElement) -> Int? {
        let digits: [Int32] = time.content.dropLast().map { Int32($0) - 0x30 }
        guard digits.count == 12 || digits.count == 14, digits.allSatisfy({ (0...9).contains($0) })
        else { return nil }
        var pairs: [Int32] = stride(from: 0, to: digits.count, by: 2).map { index in
            digits[index] * 10 + digits[index + 1]
        }
        if pairs.count == 6 { pairs.insert(pairs[0] < 50 ? 20 : 19, at: 0) }
        var parts = tm()
        parts.tm_year = pairs[0] * 100 + pairs[1] - 1900
        parts.tm_mon = pairs[2] - 1
        (parts.tm_mday, parts.tm_hour) = (pairs[3], pairs[4])
        (parts.tm_min, parts.tm_sec) = (pairs[5], pairs[6])
        return timegm(&parts)
    }
}
