enum Token: Sendable {
    /// An identifier or keyword.
    case word(String)
    /// An identifier in backticks.
    case delimited(String)
    case string(String)
    case number(String)
    case temporal(Temporal)
    /// Punctuation, an operator, `$this`, `$index` or `$total`.
    case symbol(String)
    case end
}

/// Splits an expression into tokens, following the grammar in FHIRPath's appendix.
struct Lexer {
    private var scanner: ByteScanner

    /// Each token with its byte offset. The last is `end`.
    static func tokens(of text: String) throws(FHIRPathError) -> [(token: Token, offset: Int)] {
        guard text.utf8.count <= FHIRPathLimits.expressionBytesMax else {
            throw FHIRPathError(
                .limit,
                "the expression exceeds the limit of \(FHIRPathLimits.expressionBytesMax) bytes")
        }
        var lexer = Lexer(scanner: ByteScanner(text))
        var tokens: [(token: Token, offset: Int)] = []
        while true {
            try lexer.skipSpaceAndComments()
            let offset = lexer.scanner.position
            if lexer.scanner.isAtEnd { return tokens + [(.end, offset)] }
            tokens.append((try lexer.token(), offset))
        }
    }

    private mutating func skipSpaceAndComments() throws(FHIRPathError) {
        while true {
            scanner.skip(while: \.isSpace)
            guard scanner.sees("/") else { return }
            if scanner.sees("/", ahead: 1) {
                scanner.skip { $0 != 10 && $0 != 13 }
                continue
            }
            guard scanner.sees("*", ahead: 1) else { return }
            let start = scanner.position
            scanner.position += 2
            while !(scanner.sees("*") && scanner.sees("/", ahead: 1)) {
                guard !scanner.isAtEnd else { throw .syntax("unterminated comment", at: start) }
                scanner.position += 1
            }
            scanner.position += 2
        }
    }

    private mutating func token() throws(FHIRPathError) -> Token {
        let start = scanner.position
        if scanner.peek().isDigit {
            scanner.skip(while: \.isDigit)
            if scanner.peek(1).isDigit, scanner.take(".") { scanner.skip(while: \.isDigit) }
            return .number(scanner.text(from: start))
        }
        let isSpecial = scanner.take("$")
        if isSpecial || scanner.peek().isWord {
            scanner.skip(while: \.isWord)
            return isSpecial ? .symbol(scanner.text(from: start)) : .word(scanner.text(from: start))
        }
        if scanner.take("'") { return .string(try quoted(until: "'")) }
        if scanner.take("`") { return .delimited(try quoted(until: "`")) }
        if scanner.take("@") {
            let isTime = scanner.take("T")
            let value = Temporal(scanning: &scanner, isTime: isTime)
            guard value.isValid else { throw .syntax("invalid date or time", at: start) }
            return .temporal(value)
        }
        if scanner.take("!") {
            guard scanner.take("=") || scanner.take("~") else {
                throw .syntax("expected '!=' or '!~'", at: start)
            }
        } else if scanner.take("<") || scanner.take(">") {
            _ = scanner.take("=")
        } else if ".,()[]{}+-*/&|=~%".utf8.contains(scanner.peek()) {
            scanner.position += 1
        } else {
            let hint = scanner.sees("\"") ? "; strings use single quotes" : ""
            throw .syntax("unexpected character\(hint)", at: start)
        }
        return .symbol(scanner.text(from: start))
    }

    private mutating func quoted(until quote: Unicode.Scalar) throws(FHIRPathError) -> String {
        let start = scanner.position - 1
        var bytes: [UInt8] = []
        while !scanner.take(quote) {
            let isEscaped = scanner.take("\\")
            guard !scanner.isAtEnd else { throw .syntax("unterminated quotation", at: start) }
            let byte = scanner.peek()
            scanner.position += 1
            switch isEscaped ? Unicode.Scalar(byte) : "\\" {
            case "t": bytes.append(9)
            case "n": bytes.append(10)
            case "f": bytes.append(12)
            case "r": bytes.append(13)
            case "u": bytes += String(try escapedScalar()).utf8
            case "\\", "/", "'", "\"", "`": bytes.append(byte)
            // Published profiles write `\d` in patterns, so other escapes keep their backslash.
            default: bytes += [UInt8(ascii: "\\"), byte]
            }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The digits after `\u`, with the second half of a surrogate pair.
    private mutating func escapedScalar() throws(FHIRPathError) -> Unicode.Scalar {
        let start = scanner.position
        var value = hexadecimal()
        if let high = value, (0xD800..<0xDC00).contains(high), scanner.take("\\"),
            scanner.take("u"), let low = hexadecimal(), (0xDC00..<0xE000).contains(low)
        {
            value = 0x10000 + (high - 0xD800) << 10 + (low - 0xDC00)
        }
        guard let scalar = value.flatMap(Unicode.Scalar.init) else {
            throw .syntax("invalid Unicode escape", at: start)
        }
        return scalar
    }

    private mutating func hexadecimal() -> UInt32? {
        let start = scanner.position
        guard (0..<4).allSatisfy({ scanner.peek($0).isWord }) else { return nil }
        scanner.position += 4
        return UInt32(scanner.text(from: start), radix: 16)
    }
}
