/// One tag-length-value element of DER (X.690), for the certificate fields that NIOSSL does not expose.
struct DERElement: Equatable {
    var tag: UInt8
    var content: ArraySlice<UInt8>

    /// The elements in `content`, up to the first malformed one.
    var children: [DERElement] {
        var elements: [DERElement] = []
        var rest = content
        while let tag = rest.popFirst(), let first = rest.popFirst() {
            var length = Int(first)
            if first >= 0x80 {
                let digits = Int(first & 0x7F)
                guard digits <= 3 else { break }
                length = rest.prefix(digits).reduce(0) { $0 << 8 | Int($1) }
                rest = rest.dropFirst(digits)
            }
            guard length <= rest.count else { break }
            elements.append(DERElement(tag: tag, content: rest.prefix(length)))
            rest = rest.dropFirst(length)
        }
        return elements
    }

    /// Whether the certificate has `cA` set and an issuer other than its subject (RFC 5280 §4.1,
    /// §4.2.1.9).
    static func isIntermediateCA(_ certificate: [UInt8]) -> Bool {
        let file = DERElement(tag: 0, content: certificate[...])
        // version, serialNumber, signature, issuer, validity, subject, key, …, extensions [3]
        guard let fields = file.children.first?.children.first?.children, fields.count >= 8,
            fields[3] != fields[5], let extensions = fields.last, extensions.tag == 0xA3
        else { return false }
        let basicConstraints = DERElement(tag: 0x06, content: [0x55, 0x1D, 0x13])
        let found = extensions.children.first?.children.first {
            $0.children.first == basicConstraints
        }
        let isCA = found?.children.last?.children.first?.children.first
        return isCA == DERElement(tag: 0x01, content: [0xFF])
    }
}
