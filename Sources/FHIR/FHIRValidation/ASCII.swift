extension UInt8 {
    var isDigit: Bool { self &- 0x30 < 10 }
    var isUppercase: Bool { self &- 0x41 < 26 }
    var isLetter: Bool { (self | 0x20) &- 0x61 < 26 }
    var isLowercaseHex: Bool { isDigit || self &- 0x61 < 6 }
    /// White space as XML and the regular expressions of R4 define it.
    var isSpace: Bool { self == 0x20 || self == 0x0A || self == 0x09 || self == 0x0D }
}

typealias UTF8Bytes = UnsafeBufferPointer<UInt8>

extension String {
    func withBytes<Result>(_ body: (UTF8Bytes) -> Result) -> Result {
        // `withUTF8` needs a copy of the string.
        utf8.withContiguousStorageIfAvailable(body) ?? Array(utf8).withUnsafeBufferPointer(body)
    }

    /// Like `hasPrefix`, but compares bytes, so a combining mark after the prefix does not matter.
    func hasBytes(prefix: StaticString) -> Bool {
        withBytes {
            $0.starts(with: UTF8Bytes(start: prefix.utf8Start, count: prefix.utf8CodeUnitCount))
        }
    }

    /// The text after a prefix; nil if the text does not start with it.
    func removing(prefix: StaticString) -> String? {
        guard hasBytes(prefix: prefix) else { return nil }
        return withBytes {
            String(decoding: UTF8Bytes(rebasing: $0[prefix.utf8CodeUnitCount...]), as: UTF8.self)
        }
    }

    /// Whether the text starts with a URI scheme (RFC 3986, section 3.1).
    var isAbsoluteURI: Bool {
        withBytes { bytes in
            guard bytes.first?.isLetter == true else { return false }
            for byte in bytes where !byte.isLetter && !byte.isDigit {
                switch byte {
                case UInt8(ascii: "+"), UInt8(ascii: "-"), UInt8(ascii: "."): continue
                default: return byte == UInt8(ascii: ":")
                }
            }
            return false
        }
    }
}
