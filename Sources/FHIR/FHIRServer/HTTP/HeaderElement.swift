/// One element of a header's list, with its parameters (RFC 9110 §5.6): `text/xml; q=0.5`.
struct HeaderElement: Sendable {
    /// In lower case. Empty if the element has only parameters, as in `Forwarded`.
    var name = ""
    /// Names are in lower case, and values are without their quotes.
    var parameters: [String: String] = [:]

    init(_ text: some StringProtocol) {
        let text = String(text)
        guard text.utf8.contains(where: { $0 == UInt8(ascii: ";") || $0 == UInt8(ascii: "=") })
        else {
            name = Self.trimmed(text).lowercased()
            return
        }
        for (index, part) in Self.split(text, at: ";").enumerated() {
            guard let equals = part.firstIndex(of: "=") else {
                if index == 0 { name = part.lowercased() }
                continue
            }
            let value = part[part.index(after: equals)...].filter { $0 != "\"" }
            parameters[Self.trimmed(part[..<equals]).lowercased()] = Self.trimmed(value)
        }
    }

    static func list(_ header: String?) -> [HeaderElement] {
        guard let header else { return [] }
        return split(header, at: ",").filter { !$0.isEmpty }.map { HeaderElement($0) }
    }

    /// The weight, from 0 to 1.
    var quality: Double {
        guard let weight = parameters["q"].flatMap({ Double($0) }), (0...1).contains(weight) else {
            return 1
        }
        return weight
    }

    /// Splits outside quoted strings, and trims the parts.
    static func split(_ text: some StringProtocol, at separator: Unicode.Scalar) -> [String] {
        guard text.utf8.contains(UInt8(ascii: separator)) else { return [trimmed(text)] }
        var isQuoted = false
        var isEscaped = false
        return Array(text.utf8).split(omittingEmptySubsequences: false) { byte in
            if isEscaped {
                isEscaped = false
            } else if isQuoted, byte == UInt8(ascii: "\\") {
                isEscaped = true
            } else if byte == UInt8(ascii: "\"") {
                isQuoted.toggle()
            }
            return !isQuoted && byte == UInt8(ascii: separator)
        }.map { trimmed(String(decoding: $0, as: UTF8.self)) }
    }

    private static func trimmed(_ text: some StringProtocol) -> String {
        let text = String(text)
        let visible: ClosedRange<UInt8> = 0x21...0x7E
        if visible.contains(text.utf8.first ?? 0), visible.contains(text.utf8.last ?? 0) {
            return text
        }
        var rest = text.drop(while: \.isWhitespace)
        while rest.last?.isWhitespace == true { rest.removeLast() }
        return String(rest)
    }
}

extension StringProtocol {
    /// Whether the text is not empty, and has only ASCII letters, digits and `punctuation`.
    func isAlphanumeric(or punctuation: StaticString) -> Bool {
        var text: String = String(self)
        return text.withUTF8 { !$0.isEmpty && $0.allSatisfy { $0.isAlphanumeric(or: punctuation) } }
    }
}

extension UInt8 {
    @inline(__always)
    func isAlphanumeric(or punctuation: StaticString) -> Bool {
        (self | 0x20) &- UInt8(ascii: "a") < 26 || self &- UInt8(ascii: "0") < 10
            || punctuation.withUTF8Buffer { $0.contains(self) }
    }
}
