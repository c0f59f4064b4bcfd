import YAMLReading

/// Parses any bytes. Shared by the seeded tests and `Cluster/run fuzz --target yaml`.
///
/// - Returns: false if an accepted value changes when it is written and read again.
func fuzzYAML(_ bytes: [UInt8]) -> Bool {
    guard let value = try? YAMLValue(parsing: bytes) else { return true }
    let written = Array(flowStyle(value).utf8)
    // Escapes can make the text longer than the limit.
    guard written.count <= YAMLValue.bytesMax else { return true }
    return (try? YAMLValue(parsing: written)).map(flowStyle) == flowStyle(value)
}

/// On one line, with every scalar quoted. Equal values give equal text, whatever their lines.
func flowStyle(_ value: YAMLValue) -> String {
    switch value {
    case .null: "~"
    case .scalar(let text): quoted(text)
    case .sequence(let items): "[\(items.map(flowStyle).joined(separator: ", "))]"
    case .mapping(let entries):
        "{\(entries.map { "? \(quoted($0.key)) : \(flowStyle($0.value))" }.joined(separator: ", "))}"
    }
}

func quoted(_ text: String) -> String {
    let escaped = text.unicodeScalars.map { scalar -> String in
        if (0x20...0x7E).contains(scalar.value), scalar != "\"", scalar != "\\" {
            return String(scalar)
        }
        let digits = String(scalar.value, radix: 16)
        return "\\U" + String(repeating: "0", count: 8 - digits.count) + digits
    }
    return "\"\(escaped.joined())\""
}
