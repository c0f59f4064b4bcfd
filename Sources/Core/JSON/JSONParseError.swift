/// Why bytes are not a JSON text that is taken here, and where.
package struct JSONParseError: Error, Equatable, Sendable, CustomStringConvertible {
    package enum Reason: Equatable, Sendable {
        case unexpectedEnd
        case unexpectedByte(UInt8)
        case trailingBytes
        case invalidLiteral
        case invalidNumber
        case invalidEscape
        /// A `\u` escape of half a surrogate pair stands for no character.
        case loneSurrogate
        case controlCharacter(UInt8)
        case invalidUTF8
        /// RFC 8259 leaves two members of one name open; no reading of them is without loss.
        case duplicateName
        case tooDeep(limit: Int)
        case tooManyValues(limit: Int)
    }

    /// The token that the grammar requires at an unexpected byte or end.
    enum Token: String, Sendable {
        case value = "a value"
        case name = "a member name in double quotes"
        case colon = "':'"
        case commaOrBrace = "',' or '}'"
        case commaOrBracket = "',' or ']'"
        case closingQuote = "a closing double quote"
    }

    package var reason: Reason
    var expected = Token.value
    /// Bytes before the first byte that does not fit.
    package var offset: Int
    /// Counted from 1. A line feed ends a line.
    package private(set) var line = 1
    /// Counted from 1, in Unicode scalars.
    package private(set) var column = 1

    package init(reason: Reason, offset: Int) {
        self.reason = reason
        self.offset = offset
    }

    /// Moves the line and column past `lines` whole lines and then `text`, which precede them in the input.
    package func after(lines: Int = 0, _ text: some Sequence<UInt8>) -> JSONParseError {
        var (moved, scalars) = (self, 0)
        moved.line += lines
        for byte in text {
            if byte == 0x0A {
                moved.line += 1
                scalars = 0
            } else if byte & 0xC0 != 0x80 {
                scalars += 1
            }
        }
        if line == 1 { moved.column += scalars }
        return moved
    }

    /// Quotes at most one byte of the text, which may be a patient's.
    package var description: String { text(quotingByte: true) }

    package func text(quotingByte: Bool) -> String {
        func found(_ byte: UInt8) -> String { quotingByte ? ", but found \(shown(byte))" : "" }
        let what: String =
            switch reason {
            case .unexpectedEnd: "expected \(expected.rawValue), but the text ends"
            case .unexpectedByte(let byte) where offset < 4 && (byte == 0 || byte >= 0xFE):
                "expected UTF-8 text, but found UTF-16 or binary data"
            case .unexpectedByte(let byte): "expected \(expected.rawValue)\(found(byte))"
            case .trailingBytes: "expected the end of the text after one value"
            case .invalidLiteral: "expected true, false, null or a string in double quotes"
            case .invalidNumber: "expected a number such as 0, -1.5 or 2e3"
            case .invalidEscape: #"expected an escape sequence such as \\, \n or \u00e9"#
            case .loneSurrogate: "expected both halves of a surrogate pair"
            case .controlCharacter(let byte):
                "expected a closing double quote or an escape sequence\(found(byte))"
            case .invalidUTF8: "expected UTF-8 text"
            case .duplicateName: "expected a unique member name, but found a duplicate"
            case .tooDeep(let limit): "nested deeper than \(limit) levels"
            case .tooManyValues(let limit): "more than \(limit) values"
            }
        return "\(what) at line \(line), column \(column)"
    }

    private func shown(_ byte: UInt8) -> String {
        switch byte {
        case 0x0A, 0x0D: "a line break"
        case UInt8(ascii: "'"): "a single quote"
        case 0x21...0x7E: "'\(Unicode.Scalar(byte))'"
        default: "byte 0x\(byte < 16 ? "0" : "")\(String(byte, radix: 16, uppercase: true))"
        }
    }
}
