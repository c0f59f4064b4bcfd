extension StringProtocol {
    /// One or more ASCII digits.
    package var isDigits: Bool { !isEmpty && utf8.allSatisfy { 0x30 <= $0 && $0 <= 0x39 } }

    /// One or more of the letters A to Z.
    var isCapitals: Bool { !isEmpty && utf8.allSatisfy { 0x41 <= $0 && $0 <= 0x5A } }
}

/// Text from a request, cut short for a message.
package func quoted(_ text: some StringProtocol) -> String {
    let scalars = text.unicodeScalars
    return
        "'\(String(String.UnicodeScalarView(scalars.prefix(80))))\(scalars.count > 80 ? "..." : "")'"
}

func padded(_ number: Int, to width: Int) -> String {
    let text = String(number)
    return String(repeating: "0", count: max(0, width - text.count)) + text
}
