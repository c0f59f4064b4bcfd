import SwiftASN1

/// An extension of a certificate, a revocation list or one of its entries (RFC 5280 §4.1).
struct X509Extension {
    /// The content of the object identifier.
    var identifier: ArraySlice<UInt8>
    var isCritical: Bool
    /// The encoded value.
    var value: ArraySlice<UInt8>

    init?(_ node: ASN1Node) {
        guard let fields = node.children, (2...3).contains(fields.count),
            let identifier = fields[0].bytes(of: .objectIdentifier),
            let value = fields.last?.bytes(of: .octetString)
        else { return nil }
        self.identifier = identifier
        isCritical = fields.count == 3 && fields[1].bytes(of: .boolean) != [0]
        self.value = value
    }
}

extension ASN1Node {
    /// nil for a primitive node.
    var children: [ASN1Node]? {
        if case .constructed(let nodes) = content { Array(nodes) } else { nil }
    }

    /// The content of a primitive node with this identifier; nil for any other node.
    func bytes(of expected: ASN1Identifier) -> ArraySlice<UInt8>? {
        if identifier == expected, case .primitive(let bytes) = content { bytes } else { nil }
    }
}

extension ASN1Identifier {
    /// `[number]` in an ASN.1 module.
    static func context(_ number: UInt) -> ASN1Identifier {
        ASN1Identifier(tagWithNumber: number, tagClass: .contextSpecific)
    }
}
