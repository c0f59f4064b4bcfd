/// The words of a name or an address part, for comparing it with what a person types
/// (docs/fhir.md, "Names and addresses"). Index terms depend on `letters` and `starts`.
package struct NameWords {
    /// Later words count as part of the last of these.
    package static let wordsMax = 64

    /// The folded text without spaces and punctuation.
    package private(set) var letters: [UInt8] = []
    /// The offsets in `letters` at which a word begins, in ascending order.
    package private(set) var starts: [Int] = []
    /// The starts after a space or punctuation other than an apostrophe.
    private var breaks: [Int] = []

    /// - Parameter folded: from `StringFolding.fold`.
    package init(folded: [UInt8]) {
        let plain = StringFolding.plainPunctuation(folded)
        letters.reserveCapacity(plain.count)
        var (start, followsBreak) = (0, true)
        while start < plain.count {
            var end = start
            while end < plain.count, Self.isLetter(plain[end]) { end += 1 }
            guard end > start else {
                if plain[start] != Self.apostrophe { followsBreak = true }
                start += 1
                continue
            }
            // The s of "Mary's" is not a word.
            if starts.count < Self.wordsMax, followsBreak || end - start > 1 {
                if followsBreak, !letters.isEmpty { breaks.append(letters.count) }
                starts.append(letters.count)
            }
            letters += plain[start..<end]
            (start, followsBreak) = (end, false)
        }
    }

    /// Whether a folded text is known to be its own `letters`, as most names are.
    package static func isOneWord(_ folded: [UInt8]) -> Bool {
        folded.allSatisfy { $0 < 0x80 && isLetter($0) }
    }

    /// The `letters` of a folded text, without the cost of finding its words.
    package static func letters(of folded: [UInt8]) -> [UInt8] {
        var letters = StringFolding.plainPunctuation(folded)
        letters.removeAll { !isLetter($0) }
        return letters
    }

    /// Whether the query's words follow each other here. Its last word may be incomplete, unless
    /// it divides the letters into other words: "Johns" does not find "John Smith".
    package func hasWords(startingWith query: NameWords) -> Bool {
        guard !query.letters.isEmpty else { return false }
        return starts.contains { start in
            guard letters[start...].starts(with: query.letters) else { return false }
            let end = start + query.letters.count
            func within(_ offsets: [Int]) -> [Int] {
                offsets.filter { start < $0 && $0 < end }.map { $0 - start }
            }
            if within(breaks).allSatisfy(query.starts.contains),
                query.breaks.allSatisfy(within(starts).contains)
            {
                return true
            }
            return (end == letters.count || breaks.contains(end))
                && within(numberBreaks) == query.numberBreaks
        }
    }

    /// Whether the two differ only in spaces and punctuation.
    package func isSame(as other: NameWords) -> Bool {
        !letters.isEmpty && letters == other.letters && numberBreaks == other.numberBreaks
    }

    /// The breaks that separate a number from another digit, and so cannot be left out:
    /// "1-3 High St" is not "13 High St", but "LS1 4AB" is "LS14AB".
    private var numberBreaks: [Int] {
        let bounds = [0] + breaks + [letters.count]
        return breaks.indices.compactMap { number in
            let offset = breaks[number]
            let before = letters[bounds[number]..<offset]
            let after = letters[offset..<bounds[number + 2]]
            let isBetweenDigits = Self.isDigit(letters[offset - 1]) && Self.isDigit(letters[offset])
            let isBesideNumber = before.allSatisfy(Self.isDigit) || after.allSatisfy(Self.isDigit)
            return isBetweenDigits && isBesideNumber ? offset : nil
        }
    }

    private static let apostrophe = UInt8(ascii: "'")

    private static func isDigit(_ byte: UInt8) -> Bool {
        byte >= UInt8(ascii: "0") && byte <= UInt8(ascii: "9")
    }

    /// Includes digits, and every byte of a character outside ASCII.
    private static func isLetter(_ byte: UInt8) -> Bool {
        byte >= UInt8(ascii: "a") && byte <= UInt8(ascii: "z") || isDigit(byte) || byte >= 0x80
    }
}
