import FHIRCore

/// Text that a description or a field is compared with (ECL 2.2, "Term Filter").
///
/// Case is ignored. A term in ASCII also finds letters with accents, and any other term finds only
/// its own accents, which approximates the asymmetric search of ECL's "Character Collation".
package struct SearchTerm: Equatable, Sendable {
    enum Style {
        /// Without a keyword: `match`, except that a concrete value must equal the text.
        case plain
        /// Each word starts a word of the candidate, in any order.
        case match
        /// The pattern covers the whole candidate.
        case wild
    }

    /// Stands for `*` in the text of a wild term. Quoted text cannot contain this byte.
    static let wildcard: UInt8 = 1

    let style: Style
    let text: String
    private let isASCII: Bool
    /// The words, or the pieces between wildcards.
    private let parts: [[UInt8]]

    init(_ style: Style, _ text: String) {
        self.style = style
        self.text = text
        isASCII = text.utf8.allSatisfy { $0 < 0x80 }
        let folded: [UInt8] = Self.fold(text, removingAccents: isASCII)
        let pieces: [ArraySlice<UInt8>] =
            style == .wild
            ? folded.split(separator: Self.wildcard, omittingEmptySubsequences: false)
            : folded.split(whereSeparator: \.isSpace)
        parts = pieces.map(Array.init)
    }

    private static func fold(_ text: String, removingAccents: Bool) -> [UInt8] {
        // Most terms are ASCII with single spaces, and only change their case.
        var bytes: [UInt8] = Array(text.utf8)
        var (isPlain, previous): (Bool, UInt8) = (bytes.last != 0x20, 0x20)
        for (index, byte) in text.utf8.enumerated() {
            if !(0x20..<0x7F).contains(byte) || byte == 0x60 || (byte, previous) == (0x20, 0x20) {
                isPlain = false
            }
            if byte.isLetter { bytes[index] = byte | 0x20 }
            previous = byte
        }
        if isPlain { return bytes }
        return StringFolding.plainPunctuation(
            removingAccents ? StringFolding.fold(text) : Array(text.lowercased().utf8))
    }

    /// Prefixes of words that every match has, for a search of the word index.
    var wordPrefixes: [[UInt8]] {
        let pieces: [String.UTF8View.SubSequence] = text.utf8.split(
            separator: Self.wildcard, omittingEmptySubsequences: false)
        // The word after a wildcard may be the end of a longer word.
        return pieces.enumerated().flatMap {
            Words.of(String(decoding: $1, as: UTF8.self)).dropFirst($0 == 0 ? 0 : 1)
        }
    }

    /// The units of work of one comparison.
    var cost: Int { parts.count }

    func matches(_ candidate: String) -> Bool {
        let text: [UInt8] = Self.fold(candidate, removingAccents: isASCII)
        func has(_ part: [UInt8], at start: Int) -> Bool {
            start + part.count <= text.count
                && part.indices.allSatisfy { text[start + $0] == part[$0] }
        }
        guard style == .wild else {
            return parts.allSatisfy { word in
                text.indices.contains {
                    has(word, at: $0)
                        && ($0 == 0 || !Words.isInWord(text[$0 - 1]) || !Words.isInWord(word[0]))
                }
            }
        }
        guard has(parts[0], at: 0) else { return false }
        var end: Int = parts[0].count
        guard parts.count > 1, let last = parts.last else { return end == text.count }
        for part in parts.dropFirst().dropLast() {
            guard let start = (end...text.count).first(where: { has(part, at: $0) }) else {
                return false
            }
            end = start + part.count
        }
        return text.count - last.count >= end && has(last, at: text.count - last.count)
    }
}
