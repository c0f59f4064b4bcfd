import Primitives

/// Compares normalised names, with wildcards or by sound and spelling.
package enum NameLikeness {
    package static let wildcard = UInt8(ascii: "*")

    /// 1 for the same name, less for one that sounds or is spelt alike, and nil for any other.
    package static func score(_ wanted: Bytes, _ stored: Bytes) -> Double? {
        let (wanted, stored) = (NamePunctuation.plain(wanted), NamePunctuation.plain(stored))
        if wanted == stored { return 1 }
        let (first, second) = (spellings(wanted), spellings(stored))
        var best: Double?
        for (i, a) in first.enumerated() {
            for (j, b) in second.enumerated() {
                guard let score = wordScore(a, b) else { continue }
                // One part of a compound name counts for less than the whole.
                best = max(best ?? 0, score * (i + j == 0 ? 0.98 : 0.85))
            }
        }
        return best
    }

    /// Whether one of the names is only initials, such as `j`, `j.` or `j.r.`, and both start with the same letter.
    static func agreeByInitial(_ a: Bytes, _ b: Bytes) -> Bool {
        let names: [[Substring]] = [a, b].map { name in
            String(decoding: NamePunctuation.plain(name), as: UTF8.self).split {
                " .-".contains($0)
            }
        }
        guard let letter = names[0].first?.first, letter == names[1].first?.first else {
            return false
        }
        return names.contains { words in words.allSatisfy { $0.count == 1 } }
    }

    /// The names in order, without spaces and punctuation.
    package static func letters(of names: [Bytes]) -> Bytes {
        NamePunctuation.plain(Bytes(names.joined())).filter { !" '-.".utf8.contains($0) }
    }

    /// The Soundex codes of a name as a whole and of each of its parts.
    static func sounds(_ name: Bytes) -> [Bytes] { spellings(name).map(sound) }

    /// Whether the text fits a pattern in which `*` stands for any run of bytes.
    static func fits(_ text: Bytes, pattern: Bytes) -> Bool {
        var (at, next) = (0, 0)
        var resume: (at: Int, next: Int)?
        while at < text.count {
            if next < pattern.count, pattern[next] == wildcard {
                next += 1
                resume = (at, next)
            } else if next < pattern.count, pattern[next] == text[at] {
                (at, next) = (at + 1, next + 1)
            } else if let last = resume {
                (at, next) = (last.at + 1, last.next)
                resume = (at, next)
            } else {
                return false
            }
        }
        return pattern[next...].allSatisfy { $0 == wildcard }
    }

    /// Longer names are compared by their start, and only by so many parts.
    private static let bytesMax = 70
    private static let partsMax = 4

    /// The name without punctuation, followed by its parts if it has several.
    private static func spellings(_ name: Bytes) -> [Bytes] {
        // Most names are one word, and all separators are below the digits.
        if !name.isEmpty, name.count <= bytesMax, name.allSatisfy({ $0 >= UInt8(ascii: "0") }) {
            return [name]
        }
        let parts = name.prefix(bytesMax)
            .filter { $0 != UInt8(ascii: "'") && $0 != UInt8(ascii: ".") }
            .split { $0 == UInt8(ascii: " ") || $0 == UInt8(ascii: "-") }.map(Bytes.init)
        return parts.count > 1 ? [Bytes(parts.joined())] + parts.prefix(partsMax) : parts
    }

    private static func sound(_ word: Bytes) -> Bytes { Soundex.code(of: word[...]) }

    private static func wordScore(_ a: Bytes, _ b: Bytes) -> Double? {
        let (shorter, longer) = a.count <= b.count ? (a, b) : (b, a)
        let edits = distance(a, b)
        let isAlike =
            edits <= (longer.count < 7 ? 1 : 2) && edits < longer.count
            || shorter.count >= 3 && longer.starts(with: shorter) || sound(a) == sound(b)
        return isAlike ? max(0.4, 1 - Double(edits) / Double(longer.count)) : nil
    }

    /// Insertions, deletions, substitutions and swaps of neighbours (optimal string alignment).
    private static func distance(_ a: Bytes, _ b: Bytes) -> Int {
        let width: Int = b.count + 1
        var costs = [Int](repeating: 0, count: 3 * width)
        // The offsets of three rows, which take turns.
        var (older, last, row): (Int, Int, Int) = (0, width, 2 * width)
        for j in 0..<width { costs[last + j] = j }
        for i in a.indices {
            costs[row] = i + 1
            for j in b.indices {
                let replacing: Int = costs[last + j] + (a[i] == b[j] ? 0 : 1)
                let skipping: Int = min(costs[last + j + 1], costs[row + j]) + 1
                var cost: Int = min(replacing, skipping)
                if i > 0, j > 0, a[i] == b[j - 1], a[i - 1] == b[j] {
                    cost = min(cost, costs[older + j - 1] + 1)
                }
                costs[row + j + 1] = cost
            }
            (older, last, row) = (last, row, older)
        }
        return costs[last + b.count]
    }
}
