extension StringProtocol {
    /// One or more ASCII digits.
    package var isDigits: Bool { !isEmpty && utf8.allSatisfy { 0x30 <= $0 && $0 <= 0x39 } }

    /// In the form of RFC 4122, in either case.
    package var isUUID: Bool {
        let bytes: [UInt8] = Array(String(self).utf8)
        return bytes.count == 36
            && bytes.indices.allSatisfy { index in
                switch index {
                case 8, 13, 18, 23: bytes[index] == UInt8(ascii: "-")
                default:
                    (0x30...0x39).contains(bytes[index])
                        || (0x61...0x66).contains(bytes[index] | 0x20)
                }
            }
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
