/// A cursor over UTF-8, shared by the parsers of expressions, numbers, dates and units.
struct ByteScanner {
    let bytes: [UInt8]
    var position = 0

    init(_ text: some StringProtocol) { bytes = Array(text.utf8) }

    var isAtEnd: Bool { position >= bytes.count }

    /// Zero past the end.
    func peek(_ ahead: Int = 0) -> UInt8 {
        position + ahead < bytes.count ? bytes[position + ahead] : 0
    }

    /// - Parameter character: ASCII.
    func sees(_ character: Unicode.Scalar, ahead: Int = 0) -> Bool {
        UInt32(peek(ahead)) == character.value
    }

    mutating func take(_ character: Unicode.Scalar) -> Bool {
        guard sees(character) else { return false }
        position += 1
        return true
    }

    mutating func skip(while predicate: (UInt8) -> Bool) {
        while position < bytes.count, predicate(bytes[position]) { position += 1 }
    }

    /// Reads an optional separator and exactly `count` digits, or reads nothing.
    mutating func digits(_ count: Int, after separator: Unicode.Scalar? = nil) -> Int? {
        if let separator, !sees(separator) { return nil }
        let start = separator == nil ? 0 : 1
        var value = 0
        for offset in start..<start + count {
            guard peek(offset).isDigit else { return nil }
            value = value * 10 + Int(peek(offset) - 48)
        }
        position += start + count
        return value
    }

    func text(from start: Int) -> String {
        String(decoding: bytes[start..<position], as: UTF8.self)
    }
}

extension UInt8 {
    var isDigit: Bool { self >= 48 && self <= 57 }
    var isLetter: Bool { self | 32 >= 97 && self | 32 <= 122 }
    var isWord: Bool { isDigit || isLetter || self == 95 }
    var isSpace: Bool { self == 32 || self == 9 || self == 10 || self == 13 }
}
