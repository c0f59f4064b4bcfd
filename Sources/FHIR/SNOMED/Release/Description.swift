/// A description or text definition. Each property is read from the release when it is used.
package struct Description: Sendable {
    package static let termBytesMax: Int = 16384

    let edition: Edition
    let row: Int

    /// This is 0 in dm+d, whose names have no identifiers.
    package var id: UInt64 { edition.descriptionTable.ids.wide(row) }
    /// `SCTID.fullySpecifiedName`, `SCTID.synonym` or `SCTID.definition`.
    package var type: UInt64 { edition.descriptionTable.types.wide(row) }
    package var language: String { edition.strings[edition.descriptionTable.languages[row]] }
    package var isActive: Bool { edition.descriptionTable.states.active[row] != 0 }
    package var module: UInt64 { edition.descriptionTable.states.modules.wide(row) }
    package var effectiveTime: Int { edition.descriptionTable.states.times[row] }
    package var caseSignificance: UInt64 { edition.descriptionTable.cases.wide(row) }

    package var term: String {
        var bytes: [UInt8] = []
        readTerm(into: &bytes)
        return String(decoding: bytes, as: UTF8.self)
    }

    /// The language reference sets that have this description as an active member, each with
    /// `SCTID.preferred` or `SCTID.acceptable`.
    package var acceptabilities: [(dialect: UInt64, acceptability: UInt64)] {
        dialectEntries.map { at in
            let entry: UInt64 = edition.descriptionTable.dialectLists.values.wide(at)
            return (entry >> 1, entry & 1 == 1 ? SCTID.preferred : SCTID.acceptable)
        }
    }

    package func isPreferred(in dialect: UInt64) -> Bool {
        let entries: Column = edition.descriptionTable.dialectLists.values
        return dialectEntries.contains { entries.wide($0) == dialect << 1 | 1 }
    }

    private var dialectEntries: Range<Int> {
        edition.descriptionTable.dialectLists.starts.span(edition.descriptionTable.dialects[row])
    }

    /// Replaces the content of `bytes` with the term's UTF-8.
    func readTerm(into bytes: inout [UInt8]) {
        bytes.removeAll(keepingCapacity: true)
        let tokens: Texts = edition.descriptionTable.tokens
        var (token, shift): (Int, Int) = (0, 0)
        for byte in edition.descriptionTable.terms.bytes(row) {
            token |= Int(byte & 0x7F) << shift
            shift += 7
            if byte >= 0x80, shift < 35 { continue }
            guard token < tokens.count, bytes.count <= Self.termBytesMax else { break }
            bytes += tokens.bytes(token)
            bytes.append(0x20)
            (token, shift) = (0, 0)
        }
        _ = bytes.popLast()
    }
}

/// The descriptions, sorted by concept and identifier.
struct DescriptionTable: Sendable {
    let starts: Column
    let ids: Column
    let states: RowStates
    let types: Column
    let cases: Column
    let languages: Column
    /// Each entry is twice a language reference set's identifier, plus 1 for a preferred term.
    let dialectLists: Lists
    let dialects: Column
    /// The pieces between the spaces of all terms, the most frequent first.
    let tokens: Texts
    /// Each term is the indexes of its tokens, as LEB128 numbers.
    let terms: Texts

    init(from reader: inout ColumnReader, concepts: Int, strings: Texts) throws(ReleaseError) {
        starts = try reader.starts(count: concepts)
        let count: Int = starts[concepts]
        ids = try reader.column(count: count)
        states = try RowStates(from: &reader, count: count)
        types = try reader.column(count: count)
        cases = try reader.column(count: count)
        languages = try reader.column(count: count, below: strings.count)
        dialectLists = try reader.lists()
        dialects = try reader.column(count: count, below: dialectLists.count)
        tokens = try reader.texts()
        terms = try reader.texts(count: count)
    }
}

extension Edition {
    /// Returns the active and inactive descriptions and text definitions of a concept.
    package func descriptions(of concept: Concept) -> [Description] {
        descriptionTable.starts.span(concept.number).map { Description(edition: self, row: $0) }
    }

    /// Returns the active description of a type that is preferred in the first dialect that has one.
    package func preferredDescription(
        of concept: Concept, type: UInt64 = SCTID.synonym, dialects: [UInt64]
    ) -> Description? {
        for dialect in dialects {
            for row in descriptionTable.starts.span(concept.number) {
                let found = Description(edition: self, row: row)
                if found.type == type, found.isActive, found.isPreferred(in: dialect) {
                    return found
                }
            }
        }
        return nil
    }

    /// Returns the term to display: the preferred synonym in `dialects` or else in the default
    /// dialects. Without one, it is an active synonym, or any other description.
    package func preferredTerm(of concept: Concept, dialects: [UInt64] = []) -> String? {
        if let preferred = preferredDescription(of: concept, dialects: dialects)
            ?? preferredDescription(of: concept, dialects: defaultDialects)
        {
            return preferred.term
        }
        let all: [Description] = descriptions(of: concept).filter { $0.type != SCTID.definition }
        let active: [Description] = all.filter(\.isActive)
        return (active.first { $0.type == SCTID.synonym } ?? active.first ?? all.first)?.term
    }
}
