import FHIRCore
import FHIRSchema

/// The lexical rules and ranges of the primitive types (R4 "Data Types", section 2.24.0.1).
/// They are written out because regular expressions are too slow for every write.
package enum PrimitiveFormat {
    /// Whether text that is not empty is a value of the type.
    package static func accepts(_ text: String, as type: PrimitiveType) -> Bool {
        text.withBytes { bytes in
            switch type {
            case .string, .markdown, .xhtml: true
            case .boolean: text == "true" || text == "false"
            case .uri, .url, .canonical: !bytes.contains { $0 <= 0x20 }
            case .code: isCode(bytes)
            case .id: isID(bytes)
            case .oid: isOID(bytes)
            case .uuid: isUUID(bytes)
            case .base64Binary: base64Size(bytes) != nil
            case .decimal: isDecimal(bytes)
            case .integer: isInteger(bytes, from: Int32.min)
            case .unsignedInt: isInteger(bytes, from: 0)
            case .positiveInt: isInteger(bytes, from: 1)
            case .date, .dateTime, .instant, .time: TemporalFormat.accepts(bytes, as: type)
            }
        }
    }

    /// The remedy for a value that is not accepted.
    static func advice(for type: PrimitiveType) -> String {
        switch type {
        case .string, .markdown, .xhtml: "Use a JSON string."
        case .boolean: "Use true or false."
        case .uri, .url, .canonical: "Percent-encode white space and control characters."
        case .code: "Remove leading, trailing and repeated white space."
        case .id: "Use 1 to 64 characters from A-Z, a-z, 0-9, '-' and '.'."
        case .oid: "Use the form urn:oid:1.2.3."
        case .uuid: "Use urn:uuid: followed by 8-4-4-4-12 lowercase hexadecimal digits."
        case .base64Binary: "Use base64 with padding (RFC 4648, section 4)."
        case .decimal: "Use a number such as 4.10."
        case .integer: "Use a whole number from -2147483648 to 2147483647."
        case .unsignedInt: "Use a whole number from 0 to 2147483647."
        case .positiveInt: "Use a whole number from 1 to 2147483647."
        case .date: "Use a real calendar date as YYYY, YYYY-MM or YYYY-MM-DD."
        case .dateTime:
            "Use a real calendar date as YYYY, YYYY-MM or YYYY-MM-DD, or with seconds and a time "
                + "zone as in 2024-03-01T09:30:00Z."
        case .instant:
            "Use a real calendar date with seconds and a time zone, as in 2024-03-01T09:30:00Z."
        case .time: "Use hh:mm:ss from 00:00:00 to 23:59:60, without a time zone."
        }
    }

    /// The number of bytes that base64 text decodes to; nil if it is not base64.
    static func base64Size(_ bytes: UTF8Bytes) -> Int? {
        var digits = 0
        var padding = 0
        for byte in bytes {
            if byte.isLetter || byte.isDigit || byte == 0x2B || byte == 0x2F {
                if padding > 0 { return nil }
                digits += 1
            } else if byte == UInt8(ascii: "=") {
                padding += 1
            } else if !byte.isSpace {
                return nil
            }
        }
        return digits > 0 && padding <= 2 && (digits + padding) % 4 == 0 ? digits * 3 / 4 : nil
    }

    /// The rule of `ResourceID.isValid`, on bytes: its generic form is slow from another module.
    static func isID(_ bytes: UTF8Bytes) -> Bool {
        (1...ResourceID.charactersMax).contains(bytes.count)
            && bytes.allSatisfy {
                $0.isLetter || $0.isDigit || $0 == UInt8(ascii: "-") || $0 == UInt8(ascii: ".")
            }
    }

    private static func isCode(_ bytes: UTF8Bytes) -> Bool {
        var followsSpace = true
        for byte in bytes {
            if byte.isSpace && followsSpace { return false }
            followsSpace = byte.isSpace
        }
        return !followsSpace
    }

    private static func isOID(_ bytes: UTF8Bytes) -> Bool {
        guard bytes.starts(with: "urn:oid:".utf8) else { return false }
        let arcs = bytes.dropFirst(8).split(separator: 0x2E, omittingEmptySubsequences: false)
        return arcs.count >= 2 && arcs.allSatisfy(isNatural) && arcs[0].count == 1
            && arcs[0].allSatisfy { $0 <= UInt8(ascii: "2") }
    }

    private static func isUUID(_ bytes: UTF8Bytes) -> Bool {
        guard bytes.count == 45, bytes.starts(with: "urn:uuid:".utf8) else { return false }
        for at in 9..<45 {
            let isDash = at == 17 || at == 22 || at == 27 || at == 32
            if isDash ? bytes[at] != UInt8(ascii: "-") : !bytes[at].isLowercaseHex { return false }
        }
        return true
    }

    /// Digits without a leading zero.
    private static func isNatural(_ digits: Slice<UTF8Bytes>) -> Bool {
        !digits.isEmpty && digits.allSatisfy(\.isDigit)
            && (digits.count == 1 || digits.first != UInt8(ascii: "0"))
    }

    private static func isInteger(_ bytes: UTF8Bytes, from minimum: Int32) -> Bool {
        let isNegative = bytes.first == UInt8(ascii: "-") && minimum < 0
        let digits = bytes.dropFirst(isNegative ? 1 : 0)
        guard digits.count <= 10, isNatural(digits) else { return false }
        let magnitude = digits.reduce(Int64(0)) { $0 * 10 + Int64($1 - 0x30) }
        return (Int64(minimum)...Int64(Int32.max)).contains(isNegative ? -magnitude : magnitude)
    }

    /// The JSON number grammar. The JSON parser enforces it, but values can have other sources.
    private static func isDecimal(_ bytes: UTF8Bytes) -> Bool {
        var rest = bytes[...]
        func skip(oneOf characters: String) -> Bool {
            guard let first = rest.first, characters.utf8.contains(first) else { return false }
            rest = rest.dropFirst()
            return true
        }
        func digits() -> Slice<UTF8Bytes> {
            let digits = rest.prefix { $0.isDigit }
            rest = rest[digits.endIndex...]
            return digits
        }
        _ = skip(oneOf: "-")
        guard isNatural(digits()) else { return false }
        if skip(oneOf: "."), digits().isEmpty { return false }
        if skip(oneOf: "eE") {
            _ = skip(oneOf: "+-")
            if digits().isEmpty { return false }
        }
        return rest.isEmpty
    }
}
