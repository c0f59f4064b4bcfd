/// RFC 4180, with the byte order mark from which Excel recognises UTF-8.
package enum CSV {
    package static func text(_ rows: [[String]]) -> String { "\u{FEFF}" + rows.map(line).joined() }

    /// A further row of a file that `text` has begun.
    package static func line(_ row: [String]) -> String {
        row.map(cell).joined(separator: ",") + "\r\n"
    }

    /// Escapes control and formatting characters, so that a client's text cannot forge a line.
    package static func escaped(_ text: String) -> String {
        if text.utf8.allSatisfy({ 0x20..<0x7F ~= $0 }) { return text }
        return text.unicodeScalars.map { scalar in
            let category = scalar.properties.generalCategory
            return [.control, .format, .lineSeparator, .paragraphSeparator].contains(category)
                ? scalar.escaped(asASCII: true) : String(scalar)
        }.joined()
    }

    /// An apostrophe keeps text from becoming a formula, also after a semicolon, at which some locales split.
    private static func cell(_ text: String) -> String {
        var (cell, isAtStart) = (String.UnicodeScalarView(), true)
        for scalar in escaped(text).unicodeScalars {
            if isAtStart, "=+-@＝＋－＠".unicodeScalars.contains(scalar) { cell.append("'") }
            cell.append(contentsOf: scalar == "\"" ? [scalar, scalar] : [scalar])
            isAtStart =
                scalar == ";" || isAtStart && (scalar == "\"" || scalar.properties.isWhitespace)
        }
        return "\"\(cell)\""
    }
}
