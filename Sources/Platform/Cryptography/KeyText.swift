import TextFiles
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

    /// The trimmed lines, numbered from 1, without blank lines and `#` comments. Accepts any line end.
    static func lines(_ file: Bytes) throws(KeyError) -> [(number: Int, text: String)] {
        try decoded(file).split(omittingEmptySubsequences: false, whereSeparator: \.isNewline)
            .enumerated().map { ($0.offset + 1, trimmed(String($0.element))) }
            .filter { !$0.text.isEmpty && !$0.text.hasPrefix("#") }
    }

    package static func decoded(_ file: Bytes) throws(KeyError) -> String {
        do { return try TextFile.decode(file) } catch { throw KeyError("it \(error)") }
    }

    /// Without surrounding white space, quotes and invisible marks.
    static func trimmed(_ text: String) -> String {
        let marks = CharacterSet(
            charactersIn: "\"'\u{2018}\u{2019}\u{201C}\u{201D}\u{FEFF}\u{200B}\u{1A}")
        return text.trimmingCharacters(in: marks.union(.whitespacesAndNewlines))
    }

    /// The contents of the PEM block (RFC 7468) with this label.
    static func pem(_ label: String, in file: Bytes) throws(KeyError) -> Bytes? {
        let block = try lines(file).map(\.text).drop { $0 != "-----BEGIN \(label)-----" }
            .dropFirst()
        guard let end = block.firstIndex(of: "-----END \(label)-----") else { return nil }
        return Data(base64Encoded: block[..<end].joined()).map(Bytes.init)
    }
}
