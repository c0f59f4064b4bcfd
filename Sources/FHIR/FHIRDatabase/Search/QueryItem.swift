/// A name and value of a URL's query or of a form, decoded.
package struct QueryItem: Hashable, Sendable {
    package var name: String
    package var value: String

    package init(name: String, value: String) { (self.name, self.value) = (name, value) }

    /// The parameters that every interaction takes.
    package static let formatNames: Set = ["_format", "_pretty"]
}

/// A path and query as they stand in a request target or in a bundle entry's `request.url`.
package struct RequestTarget {
    package var path: [String]
    package var query: [QueryItem]

    package init(_ text: String) throws(FHIRFailure) {
        var text: String = text
        (path, query) = try text.withBytes { bytes throws(FHIRFailure) in
            let mark: Int = bytes.firstIndex(of: UInt8(ascii: "?")) ?? bytes.count
            var (path, start): ([String], Int) = ([], 0)
            path.reserveCapacity(8)
            while start <= mark {
                let end: Int = bytes[start..<mark].firstIndex(of: UInt8(ascii: "/")) ?? mark
                path.append(try PercentCoding.decode(bytes[start..<end], plusIsSpace: false))
                start = end + 1
            }
            return (path, try Self.items(bytes[min(mark + 1, bytes.count)...]))
        }
    }

    /// `a=1&b=2` (application/x-www-form-urlencoded). Parts with neither a name nor a value are dropped.
    package static func items(_ text: some StringProtocol) throws(FHIRFailure) -> [QueryItem] {
        var text: String = String(text)
        return try text.withBytes { bytes throws(FHIRFailure) in try items(bytes[...]) }
    }

    private static func items(_ bytes: Slice<UnsafeBufferPointer<UInt8>>) throws(FHIRFailure)
        -> [QueryItem]
    {
        var (items, start): ([QueryItem], Int) = ([], bytes.startIndex)
        while start < bytes.endIndex {
            let end: Int = bytes[start...].firstIndex(of: UInt8(ascii: "&")) ?? bytes.endIndex
            let equals: Int = bytes[start..<end].firstIndex(of: UInt8(ascii: "=")) ?? end
            let name: String = try PercentCoding.decode(bytes[start..<equals], plusIsSpace: true)
            if !name.isEmpty || equals + 1 < end {
                let value = bytes[min(equals + 1, end)..<end]
                items.append(
                    QueryItem(name: name, value: try PercentCoding.decode(value, plusIsSpace: true))
                )
            }
            start = end + 1
        }
        return items
    }
}

extension String {
    /// `withUTF8`, with a typed error.
    fileprivate mutating func withBytes<Value>(
        _ body: (UnsafeBufferPointer<UInt8>) throws(FHIRFailure) -> Value
    ) throws(FHIRFailure) -> Value {
        try withUTF8 { bytes in Result { () throws(FHIRFailure) in try body(bytes) } }.get()
    }
}

/// RFC 3986 section 2.1.
package enum PercentCoding {
    package static func decode(
        _ text: some StringProtocol, plusIsSpace: Bool
    ) throws(FHIRFailure) -> String {
        var text: String = String(text)
        return try text.withBytes { bytes throws(FHIRFailure) in
            try decode(bytes[...], plusIsSpace: plusIsSpace)
        }
    }

    fileprivate static func decode(_ text: Slice<UnsafeBufferPointer<UInt8>>, plusIsSpace: Bool)
        throws(FHIRFailure) -> String
    {
        guard text.contains(where: { $0 == UInt8(ascii: "%") || $0 == UInt8(ascii: "+") }) else {
            return String(decoding: UnsafeBufferPointer(rebasing: text), as: UTF8.self)
        }
        var bytes: [UInt8] = []
        bytes.reserveCapacity(text.count)
        var rest = text
        while let byte = rest.popFirst() {
            if byte == UInt8(ascii: "+") && plusIsSpace {
                bytes.append(0x20)
            } else if byte == UInt8(ascii: "%") {
                guard let high = rest.popFirst().flatMap(hexadecimal),
                    let low = rest.popFirst().flatMap(hexadecimal)
                else {
                    throw FHIRFailure(
                        .invalidRequest, .value,
                        "A % in the URL is not followed by two hex digits. Write a literal % as %25"
                    )
                }
                bytes.append(high << 4 | low)
            } else {
                bytes.append(byte)
            }
        }
        // Decoding replaces the bytes that are not UTF-8.
        var decoded = String(decoding: bytes, as: UTF8.self)
        guard decoded.withUTF8({ $0.elementsEqual(bytes) }) else {
            throw .notUTF8("A percent-encoded value")
        }
        return decoded
    }

    private static func hexadecimal(_ byte: UInt8) -> UInt8? {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"): byte - UInt8(ascii: "0")
        case UInt8(ascii: "a")...UInt8(ascii: "f"): byte - UInt8(ascii: "a") + 10
        case UInt8(ascii: "A")...UInt8(ascii: "F"): byte - UInt8(ascii: "A") + 10
        default: nil
        }
    }

    /// For a query: all but RFC 3986's unreserved characters and `, :` is escaped.
    package static func encode(_ text: String) -> String {
        let digits = Array("0123456789ABCDEF".utf8)
        var bytes: [UInt8] = []
        for byte in text.utf8 {
            switch byte {
            case UInt8(ascii: "A")...UInt8(ascii: "Z"), UInt8(ascii: "a")...UInt8(ascii: "z"),
                UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "-"), UInt8(ascii: "."),
                UInt8(ascii: "_"), UInt8(ascii: "~"), UInt8(ascii: ","), UInt8(ascii: ":"):
                bytes.append(byte)
            default:
                bytes += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    package static func encode(_ items: [QueryItem]) -> String {
        items.map { encode($0.name) + "=" + encode($0.value) }.joined(separator: "&")
    }
}
