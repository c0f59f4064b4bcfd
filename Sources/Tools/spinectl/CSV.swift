/// RFC 4180, with the byte order mark from which Excel recognises UTF-8.
enum CSV {
    static func text(_ rows: [[String]]) -> String {
        "\u{FEFF}" + rows.map { $0.map(cell).joined(separator: ",") + "\r\n" }.joined()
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
