extension StringProtocol {
    /// One or more ASCII digits.
    package var isDigits: Bool { !isEmpty && utf8.allSatisfy { 0x30 <= $0 && $0 <= 0x39 } }

    /// In the form of RFC 4122, in either case.
    package var isUUID: Bool {
        let groups = split(separator: "-", omittingEmptySubsequences: false)
        return groups.map(\.utf8.count) == [8, 4, 4, 4, 12]
            && groups.joined().allSatisfy { $0.isASCII && $0.isHexDigit }
    }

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
