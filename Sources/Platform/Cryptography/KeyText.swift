import Foundation
import Primitives

/// A key that cannot be used. The text never quotes a secret.
package struct KeyError: Error, Equatable, Sendable, CustomStringConvertible {
    package var description: String

    init(_ description: String) { self.description = description }
}

/// Key files as editors, shells and password managers save them.
package enum KeyText {
    package static let fileBytesMax = 64 << 10

    /// The trimmed lines, numbered from 1, without blank lines and `#` comments. Accepts UTF-8 and UTF-16, a byte
    /// order mark, and any line end.
    static func lines(_ file: Bytes) -> [(number: Int, text: String)] {
        decoded(file).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            .enumerated().map { ($0.offset + 1, trimmed(String($0.element))) }
            .filter { !$0.text.isEmpty && !$0.text.hasPrefix("#") }
    }

    /// From UTF-8 or UTF-16. A byte order mark stays.
    package static func decoded(_ file: Bytes) -> String {
        guard file.count >= 2, file[0] >= 0xFE || file[0] == 0 || file[1] == 0 else {
            return String(decoding: file, as: UTF8.self)
        }
        let high = file[0] == 0xFE || file[0] == 0 ? 0 : 1
        let units = stride(from: 0, to: file.count - 1, by: 2).map {
            UInt16(file[$0 + high]) << 8 | UInt16(file[$0 + 1 - high])
        }
        return String(decoding: units, as: UTF16.self)
    }

    /// Without surrounding white space, quotes and invisible marks.
    static func trimmed(_ text: String) -> String {
        let marks = CharacterSet(
            charactersIn: "\"'\u{2018}\u{2019}\u{201C}\u{201D}\u{FEFF}\u{200B}\u{1A}")
        return text.trimmingCharacters(in: marks.union(.whitespacesAndNewlines))
    }

    /// The contents of the PEM block (RFC 7468) with this label.
    static func pem(_ label: String, in file: Bytes) -> Bytes? {
        let block = lines(file).map(\.text).drop { $0 != "-----BEGIN \(label)-----" }.dropFirst()
        guard let end = block.firstIndex(of: "-----END \(label)-----") else { return nil }
        return Data(base64Encoded: block[..<end].joined()).map(Bytes.init)
    }
}
