/// The distinct combinations of language reference sets that the descriptions are members of.
struct DialectLists {
    private(set) var lists: ListBuilder<UInt64> = ListBuilder()
    /// An index into `lists` for each description.
    private(set) var indexes: [Int] = []

    init(_ rows: EditionRows, descriptions: [EditionRows.DescriptionRow]) {
        let positions = [UInt64: Int](zip(descriptions.lazy.map(\.id), 0...)) { first, _ in first }
        let isLanguage: [Bool] = rows.patterns.map {
            $0.count == 1 && $0[0].name.lowercased() == "acceptabilityid"
                && $0[0].kind == .component
        }
        var entries: [(description: Int, entry: UInt64)] = []
        for row in rows.members where row.state.isActive && isLanguage[Int(row.pattern)] {
            guard let position = positions[row.component] else { continue }
            let isPreferred: Bool = rows.value(0, of: row) == SCTID.preferred
            entries.append((position, row.set << 1 | (isPreferred ? 1 : 0)))
        }
        let grouped = ListBuilder<UInt64>(
            count: descriptions.count, grouping: entries, key: \.description, value: \.entry)
        var known: [[UInt64]: Int] = [:]
        for position in descriptions.indices {
            let all: [UInt64] = grouped[position].sorted()
            // Where two members of one set disagree, the term is preferred.
            let list: [UInt64] = all.indices.filter {
                $0 + 1 == all.count || all[$0] >> 1 != all[$0 + 1] >> 1
            }.map { all[$0] }
            if let index = known[list] {
                indexes.append(index)
            } else {
                known[list] = lists.count
                indexes.append(lists.count)
                lists.append(list)
            }
        }
    }

    func defaults(isUK: Bool) -> [UInt64] {
        let present = Set<UInt64>(lists.values.map { $0 >> 1 })
        let nhs: [UInt64] = SCTID.nhsDialects.filter(present.contains)
        let english: [UInt64] =
            isUK || !nhs.isEmpty
            ? [SCTID.gbEnglish, SCTID.usEnglish] : [SCTID.usEnglish, SCTID.gbEnglish]
        return nhs + english.filter(present.contains)
    }
}

extension EditionBuilder {
    typealias Descriptions = ListBuilder<EditionRows.DescriptionRow>

    func write(
        _ descriptions: Descriptions, dialects: DialectLists, strings: [Int],
        to writer: inout ColumnWriter
    ) {
        let all: [EditionRows.DescriptionRow] = descriptions.values
        writer.column(descriptions.starts) { $0 }
        writer.column(all) { $0.id }
        writer.states(all) { $0.state }
        writer.column(all) { $0.type }
        writer.column(all) { $0.caseSignificance }
        writer.column(all) { strings[Int($0.language)] }
        writer.lists(dialects.lists)
        writer.column(dialects.indexes) { $0 }
        var uses = [Int](repeating: 0, count: rows.tokens.texts.count)
        for row in all {
            for token in rows.terms[Int(row.term)] { uses[Int(token)] += 1 }
        }
        let tokens: (order: [Int], ranks: [Int]) = rows.tokens.ranked(by: uses)
        writer.texts(ListBuilder(tokens.order.map { rows.tokens.texts[$0] }))
        var terms = ListBuilder<UInt8>()
        for row in all {
            for token in rows.terms[Int(row.term)] {
                var rest: Int = tokens.ranks[Int(token)]
                while rest >= 0x80 {
                    terms.values.append(UInt8(rest & 0x7F) | 0x80)
                    rest >>= 7
                }
                terms.values.append(UInt8(rest))
            }
            terms.endList()
        }
        writer.texts(terms)
    }

    func writeSearchTable(_ descriptions: Descriptions, to writer: inout ColumnWriter) {
        let tokens: [[UInt8]] = rows.tokens.texts
        var words = Interner()
        let wordsOfToken = ListBuilder<Int>(
            tokens.map { Words.of(String(decoding: $0, as: UTF8.self)).map { words.index(of: $0) } }
        )
        var names = [[UInt32]](repeating: [], count: words.texts.count)
        var others: [[UInt32]] = names
        var weights: [Int] = concepts.map { $0.state.isActive ? 254 : 255 }
        func post(_ term: ArraySlice<UInt32>, of number: UInt32, to postings: inout [[UInt32]]) {
            for token in term {
                for word in wordsOfToken[Int(token)] where postings[word].last != number {
                    postings[word].append(number)
                }
            }
        }
        for number in concepts.indices {
            for row in descriptions[number] {
                let term: ArraySlice<UInt32> = rows.terms[Int(row.term)]
                var nameEnd: Int = term.endIndex
                if !row.state.isActive || row.type == SCTID.definition {
                    nameEnd = term.startIndex
                } else if row.type == SCTID.fullySpecifiedName {
                    nameEnd =
                        term.lastIndex { tokens[Int($0)].first == UInt8(ascii: "(") } ?? nameEnd
                }
                post(term[..<nameEnd], of: UInt32(number), to: &names)
                post(term[nameEnd...], of: UInt32(number), to: &others)
                guard nameEnd > term.startIndex, concepts[number].state.isActive else { continue }
                let length: Int = term[..<nameEnd].reduce(-1) { $0 + tokens[Int($1)].count + 1 }
                weights[number] = min(weights[number], length)
            }
        }
        write(names, of: words, to: &writer)
        write(others, of: words, to: &writer)
        writer.column(weights) { $0 }
        let byWeight = ListBuilder<Int>(
            count: 256, grouping: Array(weights.indices), key: { weights[$0] }, value: { $0 })
        writer.column(byWeight.values) { $0 }
    }

    /// Writes a `WordIndex`.
    private func write(_ index: [[UInt32]], of all: Interner, to writer: inout ColumnWriter) {
        let order: [Int] = all.ranked(by: index.map { $0.isEmpty ? 0 : 1 }).order
        let words: [[UInt8]] = order.map { all.texts[$0] }
        let postings = ListBuilder<UInt32>(order.map { index[$0] })
        func span(_ range: Range<Int>) -> Range<Int> {
            postings.starts[range.lowerBound]..<postings.starts[range.upperBound]
        }
        // A stored set costs a bit for each concept, which is less than the postings that it spares.
        let commonCount: Int = max(concepts.count / 16, 256)
        var common: Set<Range<Int>> = []
        var pending: [(range: Range<Int>, length: Int)] = [(words.indices, 0)]
        while let (range, length) = pending.popLast() {
            var start: Int = range.partition { words[$0].count > length }
            while start < range.upperBound {
                let end: Int = (start..<range.upperBound).partition {
                    words[$0][length] > words[start][length]
                }
                if span(start..<end).count >= commonCount {
                    common.insert(start..<end)
                    pending.append((start..<end, length + 1))
                }
                start = end
            }
        }
        let ranges: [Range<Int>] = common.sorted { WordIndex.key(of: $0) < WordIndex.key(of: $1) }
        writer.texts(ListBuilder(words))
        writer.lists(postings)
        writer.column(ranges.map(WordIndex.key))
        writer.column(
            ranges.flatMap { (range: Range<Int>) -> [UInt64] in
                var set = ConceptSet(
                    words: [UInt64](repeating: 0, count: (concepts.count + 63) / 64))
                for number in postings.values[span(range)] {
                    set.insert(Concept(number: Int(number)))
                }
                return set.words
            })
    }
}
