extension Edition {
    /// So many of the best matches are ordered by the term that matches.
    private static let rerankedCount: Int = 64
    /// With more matches than this, walking all concepts by weight is faster than sorting.
    private static let sortedCountMax: Int = 2048

    /// Returns the concepts of `set` for which each prefix starts a word of some description,
    /// whether active or not. A term filter tests the descriptions of only these concepts.
    ///
    /// - Parameter prefixes: words as `Words.of` returns them.
    package func candidates(withWordPrefixes prefixes: [[UInt8]], in set: ConceptSet) -> ConceptSet
    {
        var found: ConceptSet = set
        for prefix in Set(prefixes) where !found.isEmpty {
            let other: ConceptSet = searchTable.otherTerms.concepts(withPrefix: prefix)
            found.formIntersection(searchTable.names.concepts(withPrefix: prefix).union(other))
        }
        return found
    }

    /// Returns the concepts of `set` for which each word of `text` starts a word of an active name.
    /// Words in a final pair of brackets may also be those of the semantic tag.
    package func concepts(matching text: String, in set: ConceptSet) -> ConceptSet {
        let tag: String.Index = (text.last == ")" ? text.lastIndex(of: "(") : nil) ?? text.endIndex
        var found: ConceptSet = set
        for prefix in Set(Words.of(String(text[..<tag]))) where !found.isEmpty {
            found.formIntersection(searchTable.names.concepts(withPrefix: prefix))
        }
        return candidates(withWordPrefixes: Words.of(String(text[tag...])), in: found)
    }

    /// Returns a page of `concepts(matching:in:)` for type-ahead, and the number of all matches.
    ///
    /// Active concepts with short names come first. The order does not depend on the page.
    package func search(_ text: String, in set: ConceptSet, offset: Int = 0, count: Int)
        -> (page: [Concept], total: Int)
    {
        let found: ConceptSet = concepts(matching: text, in: set)
        let total: Int = found.count
        let start: Int = min(max(offset, 0), total)
        let end: Int = start + min(max(count, 0), total - start)
        if start == end { return ([], total) }
        var ranked: [Concept] = lightest(max(end, Self.rerankedCount), of: found, total: total)
        let prefixes: [[UInt8]] = Array(Set(Words.of(text)))
        var term: [UInt8] = []
        let best: [(score: Int, concept: Concept)] = ranked.prefix(Self.rerankedCount).map {
            (score(of: $0, for: prefixes, term: &term), $0)
        }
        ranked.replaceSubrange(
            best.indices, with: best.sorted { $0.score < $1.score }.map(\.concept))
        return (Array(ranked.prefix(end).dropFirst(start)), total)
    }

    private func lightest(_ count: Int, of set: ConceptSet, total: Int) -> [Concept] {
        if total <= Self.sortedCountMax {
            let keys: [Int] = set.map { searchTable.weights[$0.number] << 32 | $0.number }
            return keys.sorted().prefix(count).map { Concept(number: $0 & 0xFFFF_FFFF) }
        }
        var found: [Concept] = []
        let order: Column = searchTable.conceptsByWeight
        for index in 0..<order.count where set.contains(Concept(number: order[index])) {
            found.append(Concept(number: order[index]))
            if found.count == count { break }
        }
        return found
    }

    /// The length of the shortest active synonym that has all the prefixes. Lower is better.
    ///
    /// It folds only ASCII, since a miss changes the order and not the result.
    private func score(of concept: Concept, for prefixes: [[UInt8]], term: inout [UInt8]) -> Int {
        var best: Int = Description.termBytesMax
        for row in descriptionTable.starts.span(concept.number) {
            let description = Description(edition: self, row: row)
            guard description.type == SCTID.synonym, description.isActive else { continue }
            description.readTerm(into: &term)
            if term.count < best, prefixes.allSatisfy({ Self.startsWord($0, in: term) }) {
                best = term.count
            }
        }
        return isActive(concept) ? best : best + Description.termBytesMax
    }

    private static func startsWord(_ prefix: [UInt8], in term: [UInt8]) -> Bool {
        (0..<max(0, term.count - prefix.count + 1)).contains { (start: Int) -> Bool in
            prefix.indices.allSatisfy { term[start + $0] | 0x20 == prefix[$0] | 0x20 }
                && (start == 0 || !Words.isInWord(term[start - 1]))
        }
    }
}
