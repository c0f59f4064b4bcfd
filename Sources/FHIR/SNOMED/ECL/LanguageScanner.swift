/// Reads the tokens that ECL and the Compositional Grammar share.
///
/// Every method that reads a token also reads the white space and comments after it.
struct LanguageScanner {
    /// Parsers and evaluators recurse once for each level, so deeper text is refused.
    static let nestingMax: Int = 32

    let bytes: [UInt8]
    var position: Int = 0
    var depth: Int = 0

    init(_ text: String, bytesMax: Int) throws(LanguageError) {
        guard text.utf8.count <= bytesMax else {
            throw LanguageError(.tooLarge, "The text is longer than \(bytesMax) bytes")
        }
        bytes = Array(text.utf8)
        advance(0)
    }

    // MARK: Looking

    /// Returns zero past the end.
    func peek(_ ahead: Int = 0) -> UInt8 {
        position + ahead < bytes.count ? bytes[position + ahead] : 0
    }

    func sees(_ symbol: String, ahead: Int = 0) -> Bool {
        bytes.dropFirst(position + ahead).starts(with: symbol.utf8)
    }

    /// Counts the bytes in a row that satisfy `predicate`, which must reject zero.
    func run(ahead: Int = 0, _ predicate: (UInt8) -> Bool) -> Int {
        var count: Int = 0
        while predicate(peek(ahead + count)) { count += 1 }
        return count
    }

    func text(_ count: Int) -> String {
        String(decoding: bytes[position..<position + count], as: UTF8.self)
    }

    /// The letters that come next, in lower case.
    var word: String { text(run(\.isLetter)).lowercased() }

    func error(_ cause: String, _ kind: LanguageError.Kind = .syntax) -> LanguageError {
        let character: Int = bytes[..<position].count { $0 & 0xC0 != 0x80 } + 1
        let next: Substring = text(min(80, bytes.count - position)).prefix(20)
        let found: String = next.isEmpty ? "the end of the text" : "'\(next)'"
        return LanguageError(kind, "\(cause) at character \(character) (\(found))")
    }

    // MARK: Reading

    /// Moves over `count` bytes. A comment without an end is left for the parser to refuse.
    mutating func advance(_ count: Int) {
        position += count
        while true {
            position += run(\.isSpace)
            guard sees("/*") else { return }
            var end: Int = position + 3
            while end < bytes.count, (bytes[end - 1], bytes[end]) != (0x2A, 0x2F) { end += 1 }
            guard end < bytes.count else { return }
            position = end + 1
        }
    }

    mutating func read(_ count: Int) -> String {
        defer { advance(count) }
        return text(count)
    }

    mutating func take(_ symbol: String) -> Bool {
        guard sees(symbol) else { return false }
        advance(symbol.utf8.count)
        return true
    }

    /// - Parameter keyword: In lower case. The text may have any case.
    mutating func take(keyword: String) -> Bool {
        guard word == keyword else { return false }
        advance(keyword.utf8.count)
        return true
    }

    mutating func expect(_ symbol: String) throws(LanguageError) {
        guard take(symbol) else { throw error("Expected '\(symbol)'") }
    }

    func expectEnd() throws(LanguageError) {
        guard position == bytes.count else { throw error("Unexpected text") }
    }

    mutating func descend() throws(LanguageError) {
        depth += 1
        guard depth <= Self.nestingMax else {
            throw error("More than \(Self.nestingMax) levels of nesting", .tooLarge)
        }
    }

    /// Reads an identifier and its optional term, which has no meaning.
    mutating func identifier() throws(LanguageError) -> UInt64 {
        let count: Int = run(\.isDigit)
        guard let id = SCTID.parse(bytes[position..<position + count]) else {
            throw error("Expected a SNOMED CT identifier of 6 to 18 digits")
        }
        advance(count)
        try skipTerm()
        return id
    }

    mutating func skipTerm() throws(LanguageError) {
        guard sees("|") else { return }
        let count: Int = run(ahead: 1) { $0 != UInt8(ascii: "|") && $0 != 0 }
        guard sees("|", ahead: count + 1), run(ahead: 1, \.isSpace) < count else {
            throw error("Expected a term between two '|'")
        }
        advance(count + 2)
    }

    /// Reads `#` and a number, and returns the number as it is written.
    mutating func number() throws(LanguageError) -> String {
        let start: Int = sees("#-") || sees("#+") ? 2 : 1
        let whole: Int = run(ahead: start, \.isDigit)
        let fraction: Int =
            sees(".", ahead: start + whole) ? run(ahead: start + whole + 1, \.isDigit) : 0
        guard sees("#"), whole == 1 || whole > 1 && !sees("0", ahead: start), whole + fraction <= 40
        else { throw error("Expected '#' and a number of at most 40 digits") }
        return String(read(start + whole + (fraction > 0 ? fraction + 1 : 0)).dropFirst())
    }

    /// Reads text in quotation marks.
    ///
    /// - Parameter wildcard: The byte that replaces each `*` that is not escaped.
    mutating func quoted(wildcard: UInt8? = nil) throws(LanguageError) -> String {
        guard sees("\"") else { throw error("Expected text in quotation marks") }
        position += 1
        var value: [UInt8] = []
        while !take("\"") {
            var byte: UInt8 = peek()
            if sees("\\") {
                guard sees("\\\"") || sees("\\\\") || wildcard != nil && sees("\\*") else {
                    throw error("Unknown escape")
                }
                position += 1
                byte = peek()
            } else if let wildcard, sees("*") {
                byte = wildcard
            } else if byte < 0x20, !byte.isSpace {
                throw error("Expected a closing quotation mark")
            }
            value.append(byte)
            position += 1
        }
        return String(decoding: value, as: UTF8.self)
    }
}

extension UInt8 {
    var isDigit: Bool { self &- 48 < 10 }
    var isLetter: Bool { (self | 32) &- 97 < 26 }
    var isSpace: Bool { self == 32 || self == 9 || self == 10 || self == 13 }
}
