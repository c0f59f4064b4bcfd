/// One tag-length-value element of DER (X.690), for the fields of certificates and revocation lists
/// that NIOSSL does not expose.
struct DERElement: Equatable {
    enum Tag {
        static let boolean: UInt8 = 0x01
        static let integer: UInt8 = 0x02
        static let objectIdentifier: UInt8 = 0x06
        static let utcTime: UInt8 = 0x17
        static let generalizedTime: UInt8 = 0x18
        static let sequence: UInt8 = 0x30
    }

    var tag: UInt8
    var content: ArraySlice<UInt8>

    /// - Returns: nil unless `bytes` is exactly a series of elements, each below 16 MiB.
    static func parse(_ bytes: ArraySlice<UInt8>) -> [DERElement]? {
        var elements: [DERElement] = []
        var rest = bytes
        while let tag = rest.popFirst() {
            guard let first = rest.popFirst() else { return nil }
            var length = Int(first)
            if first >= 0x80 {
                let digits = Int(first & 0x7F)
                guard (1...3).contains(digits), digits <= rest.count else { return nil }
                length = rest.prefix(digits).reduce(0) { $0 << 8 | Int($1) }
                rest = rest.dropFirst(digits)
            }
            guard length <= rest.count else { return nil }
            elements.append(DERElement(tag: tag, content: rest.prefix(length)))
            rest = rest.dropFirst(length)
        }
        return elements
    }

    /// The elements in `content`; none if it is malformed.
    var children: [DERElement] { Self.parse(content) ?? [] }

    /// The tag, the length and the content.
    var encoded: [UInt8] {
        let count = content.count
        if count < 0x80 { return [tag, UInt8(count)] + content }
        let digits = [16, 8, 0].map { UInt8(truncatingIfNeeded: count >> $0) }.drop { $0 == 0 }
        var bytes: [UInt8] = [tag, 0x80 | UInt8(digits.count)]
        bytes += digits
        return bytes + content
    }
}

/// An extension of a certificate, a revocation list or one of its entries (RFC 5280 §4.1).
struct DERExtension {
    /// The content of the object identifier.
    var identifier: [UInt8]
    var isCritical: Bool
    var value: DERElement

    init?(_ element: DERElement) {
        let fields = element.children
        guard (2...3).contains(fields.count), fields[0].tag == DERElement.Tag.objectIdentifier
        else { return nil }
        identifier = Array(fields[0].content)
        isCritical = fields.count == 3 && fields[1].content != [0]
        value = fields[fields.count - 1]
    }
}
