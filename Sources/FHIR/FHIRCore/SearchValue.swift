/// The texts of search values with their escapes (FHIR R4 "Search", "Escaping Search Parameters").
package enum SearchValue {
    /// Splits at a character that no backslash stands before. The parts keep their escapes.
    package static func split(_ text: String, at separator: Unicode.Scalar) -> [String] {
        guard text.unicodeScalars.contains(separator) else { return [text] }
        var parts: [String] = []
        var part = String.UnicodeScalarView()
        var escaped = false
        for scalar in text.unicodeScalars {
            if scalar == separator && !escaped {
                parts.append(String(part))
                part = String.UnicodeScalarView()
            } else {
                part.append(scalar)
            }
            escaped = scalar == "\\" && !escaped
        }
        return parts + [String(part)]
    }

    /// A backslash before `,` `|` `$` or `\` is taken away; any other stays.
    package static func unescape(_ text: String) -> String {
        guard text.unicodeScalars.contains("\\") else { return text }
        var result = String.UnicodeScalarView()
        var pending = false
        for scalar in text.unicodeScalars {
            if pending {
                if !",|$\\".unicodeScalars.contains(scalar) { result.append("\\") }
                result.append(scalar)
                pending = false
            } else if scalar == "\\" {
                pending = true
            } else {
                result.append(scalar)
            }
        }
        if pending { result.append("\\") }
        return String(result)
    }
}
