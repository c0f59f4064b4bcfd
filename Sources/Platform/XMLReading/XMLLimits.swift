/// Bounds on a document. Reading fails with an `XMLError` as soon as one is exceeded.
package struct XMLLimits: Sendable {
    package var bytesMax: Int
    /// The root element has depth 1.
    package var depthMax: Int
    package var elementsMax: Int

    /// Attributes of one element, namespace declarations included.
    package static let attributesMax = 64
    package static let namespaceBytesMax = 256

    package init(bytesMax: Int = 32 << 20, depthMax: Int = 100, elementsMax: Int = 1_000_000) {
        self.bytesMax = bytesMax
        self.depthMax = depthMax
        self.elementsMax = elementsMax
    }

    /// The checks that must precede parsing.
    ///
    /// Expat copies the namespace name for every prefixed attribute of a tag before it calls any
    /// handler, so one tag could need memory that is quadratic in its size.
    func check(_ bytes: UnsafeBufferPointer<UInt8>) throws(XMLError) {
        func failure(_ reason: XMLError.Reason, at offset: Int) -> XMLError {
            let lines = bytes[..<offset].split(separator: 0x0A, omittingEmptySubsequences: false)
            let column = lines[lines.count - 1].count(where: { $0 & 0xC0 != 0x80 })
            return XMLError(reason: reason, position: .init(line: lines.count, column: column + 1))
        }
        // Expat takes a length of 32 bits.
        let limit = min(bytesMax, Int(Int32.max))
        if bytes.count > limit { throw failure(.tooLarge(limit: limit), at: 0) }
        // Expat detects UTF-16 from these bytes even when it is told to read UTF-8.
        if bytes.prefix(2).contains(where: { $0 == 0 || $0 >= 0xFE }) {
            throw failure(.notUTF8, at: 0)
        }
        var at = 0
        while at < bytes.count {
            at += 1
            if bytes[at - 1] == UInt8(ascii: "<") {
                let start = at - 1
                if let reason = Self.scanTag(bytes, at: &at) { throw failure(reason, at: start) }
            }
        }
    }

    /// Advances to the end of a tag. A `<` always ends it, since no attribute value contains one.
    private static func scanTag(
        _ bytes: UnsafeBufferPointer<UInt8>, at: inout Int
    ) -> XMLError.Reason? {
        guard at < bytes.count, bytes[at] != UInt8(ascii: "!"), bytes[at] != UInt8(ascii: "?")
        else { return nil }
        var attributes = 0
        var isNamespace = false
        while at < bytes.count, bytes[at] != UInt8(ascii: ">"), bytes[at] != UInt8(ascii: "<") {
            let byte = bytes[at]
            at += 1
            if byte <= UInt8(ascii: " ") {
                if at < bytes.count, bytes[at] == UInt8(ascii: "x") {
                    isNamespace = bytes[at...].starts(with: "xmlns".utf8)
                }
            } else if byte == UInt8(ascii: "\"") || byte == UInt8(ascii: "'") {
                let start = at
                while at < bytes.count, bytes[at] != byte, bytes[at] != UInt8(ascii: "<") {
                    at += 1
                }
                guard at < bytes.count, bytes[at] == byte else { return nil }
                attributes += 1
                if attributes > attributesMax { return .tooManyAttributes(limit: attributesMax) }
                if isNamespace, at - start > namespaceBytesMax {
                    return .namespaceTooLong(limit: namespaceBytesMax)
                }
                isNamespace = false
                at += 1
            }
        }
        return nil
    }
}
