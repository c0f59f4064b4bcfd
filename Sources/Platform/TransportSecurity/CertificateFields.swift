/// The fields of an X.509 certificate that are checked in addition to its chain (RFC 5280 §4.1).
struct CertificateFields: Sendable {
    private static let subjectAltName: [UInt8] = [0x55, 0x1D, 0x11]
    private static let basicConstraints: [UInt8] = [0x55, 0x1D, 0x13]
    private static let commonName = DERElement(
        tag: DERElement.Tag.objectIdentifier, content: [0x55, 0x04, 0x03])

    let der: [UInt8]
    let serialNumber: SerialNumber
    /// Distinguished names, in DER.
    let issuer: ArraySlice<UInt8>
    let subject: ArraySlice<UInt8>
    let isCA: Bool
    let names: CertificateNames

    var isIntermediateCA: Bool { isCA && issuer != subject }

    /// For messages.
    var label: String {
        "certificate \(names.commonName?.debugDescription ?? "without a common name") "
            + "(serial \(serialNumber))"
    }

    /// - Returns: nil if `der` is not a certificate.
    init?(der: [UInt8]) {
        guard var fields = DERElement.parse(der[...])?.first?.children.first?.children else {
            return nil
        }
        // [0] version, which version 1 omits; serialNumber, signature, issuer, validity, subject,
        // key, …, [3] extensions
        if fields.first?.tag == 0xA0 { fields.removeFirst() }
        guard fields.count >= 6, fields[0].tag == DERElement.Tag.integer else { return nil }
        let extensions = (fields.dropFirst(6).first { $0.tag == 0xA3 }?.children.first?.children)
            .map { $0.compactMap(DERExtension.init) }
        func items(of identifier: [UInt8]) -> [DERElement] {
            extensions?.first { $0.identifier == identifier }?.value.children.first?.children ?? []
        }
        self.der = der
        serialNumber = SerialNumber(fields[0].content)
        issuer = fields[2].content
        subject = fields[4].content
        isCA =
            items(of: Self.basicConstraints).first
            == DERElement(tag: DERElement.Tag.boolean, content: [0xFF])
        let alternatives = items(of: Self.subjectAltName)
        func texts(tagged tag: UInt8) -> [String] {
            alternatives.filter { $0.tag == tag }.map {
                String(decoding: $0.content, as: UTF8.self)
            }
        }
        names = CertificateNames(
            commonName: Self.commonName(in: fields[4]), dnsNames: texts(tagged: 0x82),
            ipAddresses: alternatives.filter { $0.tag == 0x87 }.map { Array($0.content) },
            uris: texts(tagged: 0x86))
    }

    /// The last of several counts, as in Go and therefore in etcd.
    private static func commonName(in subject: DERElement) -> String? {
        let attributes = subject.children.flatMap(\.children).map(\.children)
        guard let value = attributes.last(where: { $0.count == 2 && $0[0] == commonName })?.last,
            !value.content.isEmpty
        else { return nil }
        switch value.tag {
        // UTF8String, PrintableString, IA5String
        case 0x0C, 0x13, 0x16: return String(validating: value.content, as: UTF8.self)
        // TeletexString, which is Latin-1 in practice
        case 0x14: return String(decoding: value.content.map { UInt16($0) }, as: UTF16.self)
        // BMPString
        case 0x1E where value.content.count.isMultiple(of: 2):
            let bytes = Array(value.content)
            let units: [UInt16] = stride(from: 0, to: bytes.count, by: 2).map { index in
                UInt16(bytes[index]) << 8 | UInt16(bytes[index + 1])
            }
            return String(validating: units, as: UTF16.self)
        default: return nil
        }
    }
}

/// A certificate's serial number. It is unique only among the certificates of one issuer.
struct SerialNumber: Hashable, Sendable, CustomStringConvertible {
    private let bytes: [UInt8]

    /// - Parameter integer: the content of a DER integer.
    init(_ integer: ArraySlice<UInt8>) { bytes = Array(integer.drop { $0 == 0 }) }

    /// As `openssl x509 -serial` prints it.
    var description: String {
        (bytes.isEmpty ? [0] : bytes).map {
            ($0 < 16 ? "0" : "") + String($0, radix: 16, uppercase: true)
        }.joined()
    }
}
