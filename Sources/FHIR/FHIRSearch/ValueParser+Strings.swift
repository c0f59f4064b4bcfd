import FHIRCore
import Primitives

/// How a string parameter without a modifier matches a name or an address part. The start of the
/// whole value always matches, as for any other string.
enum NameMatching {
    /// The whole value also matches with other spaces and punctuation.
    case wholeValue
    /// So do its words.
    case words
}

extension ValueParser {
    private static let postcodeID = Parameter.standard("address-postalcode", of: "Patient")?.id

    func string(_ text: String, _ modifier: String?) throws(SearchError) -> ValueTest {
        if modifier == "exact" {
            let term = Term.make(id, .string, StringFolding.fold(text))
            return ValueTest(
                matches: { $0.string?.utf8.elementsEqual(text.utf8) ?? false },
                filters: [.exact(term, isExact: false)])
        }
        let needle = try nonEmpty(StringFolding.fold(text))
        return modifier == "contains" ? containing(needle) : starting(with: needle)
    }

    private func starting(with needle: Bytes) -> ValueTest {
        let start = ValueTest(
            matches: { $0.string.map { StringFolding.fold($0).starts(with: needle) } ?? false },
            filters: [.prefix(Term.make(id, .string, needle))])
        let query = NameWords(folded: needle)
        guard !query.letters.isEmpty else { return start }
        let key = Bytes(query.letters.prefix(Term.wordBytesMax))
        // A word term is left out where the string term begins with the same bytes.
        let tags: [Term.Tag] = key == needle ? [.word] : [.word, .string]
        let words = ValueTest(
            matches: { [names] value in
                guard case .name(let text) = value else { return false }
                let name = NameWords(folded: StringFolding.fold(text))
                return names == .words ? name.hasWords(startingWith: query) : name.isSame(as: query)
            }, filters: tags.map { .prefix(Term.make(id, $0, key), isExact: false) })
        var test = ValueTest.any(of: [start, words])
        // A postcode is always an address part, so the terms of its letters lead to every match. That saves a seek.
        if id == Self.postcodeID, key != needle { test.filters = words.filters }
        return test
    }

    private func containing(_ needle: Bytes) -> ValueTest {
        let letters = names == .words ? NameWords.letters(of: needle) : []
        func hasLetters(_ folded: Bytes) -> Bool {
            !letters.isEmpty && NameWords.letters(of: folded)[...].contains(run: letters)
        }
        return ValueTest(
            matches: { value in
                guard let folded = value.string.map({ StringFolding.fold($0) }) else {
                    return false
                }
                if case .name = value, hasLetters(folded) { return true }
                return folded[...].contains(run: needle)
            }, filters: [.scan(id, .string) { $0.contains(run: needle) || hasLetters(Bytes($0)) }])
    }

    /// `:text` matches the start of any word.
    func display(_ text: String) throws(SearchError) -> ValueTest {
        let needle = try nonEmpty(TextQuery.fold(text))
        return ValueTest(matches: {
            guard case .text(let value) = $0 else { return false }
            return TextQuery.hasWord(TextQuery.fold(value), startingWith: needle)
        })
    }

    func nonEmpty(_ folded: Bytes) throws(SearchError) -> Bytes {
        guard !folded.isEmpty else { throw invalid("a value has no letters") }
        return folded
    }
}
