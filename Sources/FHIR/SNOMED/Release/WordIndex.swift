import FHIRCore

/// The words of terms and of queries.
package enum Words {
    /// Folds case and accents, and splits at every ASCII character that is not a letter or a digit.
    package static func of(_ text: String) -> [[UInt8]] {
        StringFolding.plainPunctuation(StringFolding.fold(text)).split { !isInWord($0) }
            .map(Array.init)
    }

    @inline(__always) static func isInWord(_ byte: UInt8) -> Bool {
        byte >= 0x80 || (byte | 0x20) &- 0x61 < 26 || byte &- 0x30 < 10
    }
}

/// For each word, the concepts that have it in a term.
struct WordIndex: Sendable {
    /// These are sorted, so the words with one prefix are a range.
    let words: Texts
    let postings: Lists
    /// The ascending keys of the ranges that have so many postings that their union is stored.
    let commonRanges: Column
    let commonSets: Column
    let wordsPerSet: Int

    static func key(of range: Range<Int>) -> UInt64 {
        UInt64(range.lowerBound) << 32 | UInt64(range.upperBound)
    }

    init(from reader: inout ColumnReader, concepts: Int) throws(ReleaseError) {
        words = try reader.texts()
        postings = try reader.lists(count: words.count, below: concepts)
        commonRanges = try reader.column()
        wordsPerSet = (concepts + 63) / 64
        commonSets = try reader.column(count: commonRanges.count * wordsPerSet)
    }

    /// The result can have bits beyond the last concept if the file is forged.
    func concepts(withPrefix prefix: [UInt8]) -> ConceptSet {
        let first: Int = (0..<words.count).partition {
            !words.bytes($0).lexicographicallyPrecedes(prefix)
        }
        let end: Int = (first..<words.count).partition { !words.bytes($0).starts(with: prefix) }
        let key: UInt64 = Self.key(of: first..<end)
        if let set = commonRanges.indices.run(of: key, key: commonRanges.wide).first {
            let stored: Range<Int> = set * wordsPerSet..<(set + 1) * wordsPerSet
            return ConceptSet(words: stored.map { commonSets.wide($0) })
        }
        var bits = [UInt64](repeating: 0, count: wordsPerSet)
        for at in postings.starts[first]..<postings.starts[end] {
            let number: Int = postings.values[at]
            bits[number >> 6] |= 1 &<< UInt64(number & 63)
        }
        return ConceptSet(words: bits)
    }
}

struct SearchTable: Sendable {
    /// This covers the active synonyms, and the active fully specified names without their tags.
    let names: WordIndex
    /// This covers semantic tags, text definitions and inactive descriptions.
    let otherTerms: WordIndex
    /// The length of a concept's shortest active name, up to 254. It is 255 for an inactive concept.
    let weights: Column
    let conceptsByWeight: Column

    init(from reader: inout ColumnReader, concepts: Int) throws(ReleaseError) {
        names = try WordIndex(from: &reader, concepts: concepts)
        otherTerms = try WordIndex(from: &reader, concepts: concepts)
        weights = try reader.column(count: concepts)
        conceptsByWeight = try reader.column(count: concepts, below: concepts)
    }
}
