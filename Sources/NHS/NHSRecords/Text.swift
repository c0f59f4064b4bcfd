extension StringProtocol {
    /// One or more ASCII digits.
    package var isDigits: Bool { !isEmpty && utf8.allSatisfy { 0x30 <= $0 && $0 <= 0x39 } }

    /// In the form of RFC 4122, in either case.
    package var isUUID: Bool { String(self).isUUID }

    /// One or more of the letters A to Z.
    var isCapitals: Bool { !isEmpty && utf8.allSatisfy { 0x41 <= $0 && $0 <= 0x5A } }
}

extension String {
    /// Callers in other modules would run the generic form through witness tables.
    package var isUUID: Bool {
        var text: String = self
        return text.withUTF8 { bytes in
            guard bytes.count == 36 else { return false }
            for index in bytes.indices {
                let byte: UInt8 = bytes[index]
                let fits: Bool =
                    switch index {
                    case 8, 13, 18, 23: byte == UInt8(ascii: "-")
                    default: byte &- 0x30 < 10 || (byte | 0x20) &- 0x61 < 6
                    }
                if !fits { return false }
            }
            return true
        }
    }
}

/// Text from a request, cut short for a message.
package func quoted(_ text: some StringProtocol) -> String {
    let scalars = text.unicodeScalars
    return
        "'\(String(String.UnicodeScalarView(scalars.prefix(80))))\(scalars.count > 80 ? "..." : "")'"
}

func padded(_ number: Int, to width: Int) -> String {
    let text = String(number)
    let missing: Int = width - text.utf8.count
    return missing > 0 ? String(repeating: "0", count: missing) + text : text
}
