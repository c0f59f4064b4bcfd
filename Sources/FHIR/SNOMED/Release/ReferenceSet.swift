/// The active and inactive members of a reference set that refer to concepts, sorted by concept.
package final class ReferenceSet: Sendable {
    /// A column after `referencedComponentId`.
    package struct Field: Hashable, Sendable {
        /// The raw values are the letters of the pattern in an RF2 file's name.
        package enum Kind: UInt8, Sendable {
            case component = 0x63
            case integer = 0x69
            case string = 0x73
        }

        package let name: String
        package let kind: Kind

        package init(_ name: String, _ kind: Kind) { (self.name, self.kind) = (name, kind) }
    }

    package enum Value: Hashable, Sendable {
        /// An identifier, which the edition may lack. An empty identifier or integer is 0.
        case component(UInt64)
        case integer(Int)
        case string(String)
    }

    package struct Member: Sendable {
        let table: ReferenceSet
        let row: Int

        /// The referenced component.
        package var concept: Concept { Concept(number: table.referenced[row]) }
        package var isActive: Bool { table.states.active[row] != 0 }
        package var module: UInt64 { table.states.modules.wide(row) }
        package var effectiveTime: Int { table.states.times[row] }

        /// The value of the field at this index of `fields`.
        package subscript(field: Int) -> Value {
            let column: Column = table.columns[field]
            return switch table.fields[field].kind {
            case .component: .component(column.wide(row))
            case .integer: .integer(column[row])
            case .string: .string(table.strings[column[row]])
            }
        }
    }

    package let id: UInt64
    package let fields: [Field]
    /// Whether the source had members that refer to descriptions, as a language reference set's do.
    /// Those are not among `members`.
    package let refersToDescriptions: Bool
    private let referenced: Column
    private let states: RowStates
    private let columns: [Column]
    private let rowsByFirstField: Column
    private let strings: Texts
    private let owner: any AnyObject & Sendable

    static func all(
        from reader: inout ColumnReader, concepts: Int, strings: Texts,
        owner: any AnyObject & Sendable
    ) throws(ReleaseError) -> [ReferenceSet] {
        let ids: Column = try reader.column()
        return try ids.indices.map { (index: Int) throws(ReleaseError) -> ReferenceSet in
            try ReferenceSet(ids.wide(index), &reader, concepts, strings, owner)
        }
    }

    private init(
        _ id: UInt64, _ reader: inout ColumnReader, _ concepts: Int, _ strings: Texts,
        _ owner: any AnyObject & Sendable
    ) throws(ReleaseError) {
        (self.id, self.strings, self.owner) = (id, strings, owner)
        refersToDescriptions = try reader.column(count: 1)[0] != 0
        let names: Texts = try reader.texts()
        let letters: Column = try reader.column(count: names.count, below: 256)
        let kinds: [Field.Kind] = letters.compactMap { Field.Kind(rawValue: UInt8($0)) }
        try reader.require(kinds.count == names.count, "a field's type is unknown")
        fields = kinds.indices.map { Field(names[$0], kinds[$0]) }
        referenced = try reader.column(below: concepts)
        let count: Int = referenced.count
        states = try RowStates(from: &reader, count: count)
        columns = try kinds.map { (kind: Field.Kind) throws(ReleaseError) -> Column in
            try reader.column(count: count, below: kind == .string ? strings.count : nil)
        }
        rowsByFirstField = try reader.column(count: kinds.isEmpty ? 0 : count, below: count)
    }

    package var members: LazyMapCollection<Range<Int>, Member> {
        referenced.indices.lazy.map { Member(table: self, row: $0) }
    }

    /// The concepts that an active member refers to.
    package var concepts: ConceptSet {
        ConceptSet(members.filter(\.isActive).map(\.concept))
    }

    /// Whether an active member refers to the concept. This is one binary search.
    package func contains(_ concept: Concept) -> Bool {
        rows(of: concept).contains { states.active[$0] != 0 }
    }

    package func members(referringTo concept: Concept) -> [Member] {
        rows(of: concept).map { Member(table: self, row: $0) }
    }

    /// Returns the members with this value at an index of `fields`. The first field is indexed,
    /// and the others are scanned.
    package func members(where field: Int, is value: Value) -> [Member] {
        let stored: UInt64? =
            switch (value, fields[field].kind) {
            case (.component(let id), .component): id
            case (.integer(let number), .integer): UInt64(truncatingIfNeeded: number)
            case (.string(let text), .string): strings.index(of: text).map { UInt64($0) }
            default: nil
            }
        guard let stored else { return [] }
        let (column, order): (Column, Column) = (columns[field], rowsByFirstField)
        let rows: [Int] =
            field == 0
            ? order.indices.run(of: stored) { column.wide(order[$0]) }.map { order[$0] }
            : column.indices.filter { column.wide($0) == stored }
        return rows.map { Member(table: self, row: $0) }
    }

    private func rows(of concept: Concept) -> Range<Int> {
        referenced.indices.run(of: UInt64(concept.number), key: referenced.wide)
    }
}

/// An active member of an association reference set, such as SAME AS.
package struct Association: Hashable, Sendable {
    /// The reference sets that link an inactive concept to those that stand for it now.
    package static let historical: [UInt64] = [
        SCTID.sameAs, SCTID.replacedBy, SCTID.possiblyEquivalentTo, SCTID.partiallyEquivalentTo,
        SCTID.possiblyReplacedBy, SCTID.wasA, SCTID.alternative, SCTID.similarTo,
    ]

    package let referenceSet: UInt64
    package let source: Concept
    package let target: Concept
}

extension Edition {
    /// Returns nil if the source had no member of such a reference set.
    package func referenceSet(id: UInt64) -> ReferenceSet? {
        referenceSets.indices.run(of: id) { referenceSets[$0].id }.first.map { referenceSets[$0] }
    }

    /// Returns the associations that lead from a concept, which is usually inactive.
    package func associations(from source: Concept, in sets: [UInt64] = Association.historical)
        -> [Association]
    {
        associations(in: sets) { $0.members(referringTo: source) }
    }

    package func associations(to target: Concept, in sets: [UInt64] = Association.historical)
        -> [Association]
    {
        associations(in: sets) { $0.members(where: 0, is: .component(id(of: target))) }
    }

    private func associations(in sets: [UInt64], among: (ReferenceSet) -> [ReferenceSet.Member])
        -> [Association]
    {
        sets.flatMap { (id: UInt64) -> [Association] in
            guard let set = referenceSet(id: id), !set.fields.isEmpty else { return [] }
            return among(set).compactMap { (member: ReferenceSet.Member) -> Association? in
                guard member.isActive, case .component(let target) = member[0] else { return nil }
                return concept(id: target).map {
                    Association(referenceSet: id, source: member.concept, target: $0)
                }
            }
        }
    }

    /// Returns the active alternate identifiers of a concept.
    package func alternateIdentifiers(of concept: Concept) -> [(scheme: UInt64, code: String)] {
        identifierSchemes.filter { !$0.fields.isEmpty }.flatMap { scheme in
            scheme.members(referringTo: concept).compactMap { member in
                guard member.isActive, case .string(let code) = member[0] else { return nil }
                return (scheme.id, code)
            }
        }
    }

    package func concept(alternateIdentifier code: String, scheme: UInt64) -> Concept? {
        identifierSchemes.first { $0.id == scheme && !$0.fields.isEmpty }?
            .members(where: 0, is: .string(code)).first(where: \.isActive)?.concept
    }
}
