import SwiftASN1

/// The fields of an X.509 certificate that are checked in addition to its chain (RFC 5280 §4.1).
struct CertificateFields: Sendable {
    private static let subjectAltName: ArraySlice<UInt8> = [0x55, 0x1D, 0x11]
    private static let basicConstraints: ArraySlice<UInt8> = [0x55, 0x1D, 0x13]
    private static let commonName: ArraySlice<UInt8> = [0x55, 0x04, 0x03]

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
        // BER, because some CAs write lengths in more bytes than DER allows.
        guard var fields = try? BER.parse(der).children?.first?.children else { return nil }
        // [0] version, which version 1 omits; serialNumber, signature, issuer, validity, subject,
        // key, …, [3] extensions
        if fields.first?.identifier == .context(0) { fields.removeFirst() }
        guard fields.count >= 6, let serial = fields[0].bytes(of: .integer) else { return nil }
        let tagged = fields.dropFirst(6).first { $0.identifier == .context(3) }
        let extensions = (tagged?.children?.first?.children ?? []).compactMap(X509Extension.init)
        func items(of identifier: ArraySlice<UInt8>) -> [ASN1Node] {
            guard let found = extensions.first(where: { $0.identifier == identifier }) else {
                return []
            }
            return (try? BER.parse(found.value).children) ?? []
        }
        self.der = der
        serialNumber = SerialNumber(serial)
        issuer = fields[2].encodedBytes
        subject = fields[4].encodedBytes
        isCA = items(of: Self.basicConstraints).first?.bytes(of: .boolean) == [0xFF]
        let alternatives = items(of: Self.subjectAltName)
        func values(tagged number: UInt) -> [ArraySlice<UInt8>] {
            alternatives.compactMap { $0.bytes(of: .context(number)) }
        }
        names = CertificateNames(
            commonName: Self.commonName(in: fields[4]),
            dnsNames: values(tagged: 2).map { String(decoding: $0, as: UTF8.self) },
            ipAddresses: values(tagged: 7).map { Array($0) },
            uris: values(tagged: 6).map { String(decoding: $0, as: UTF8.self) })
    }

    /// The last of several counts, as in Go and therefore in etcd.
    private static func commonName(in subject: ASN1Node) -> String? {
        let attributes = (subject.children ?? []).flatMap { $0.children ?? [] }
        let last = attributes.compactMap(\.children).last {
            $0.count == 2 && $0[0].bytes(of: .objectIdentifier) == commonName
        }
        guard let value = last?.last, case .primitive(let content) = value.content, !content.isEmpty
        else { return nil }
        switch value.identifier {
        case .utf8String, .printableString, .ia5String:
            return String(validating: content, as: UTF8.self)
        // Latin-1 in practice
        case .teletexString: return String(decoding: content.map { UInt16($0) }, as: UTF16.self)
        case .bmpString where content.count.isMultiple(of: 2):
            let bytes = Array(content)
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
