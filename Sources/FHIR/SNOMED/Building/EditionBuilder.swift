extension Release {
    /// An edition may have so many rows of each kind, which keeps every offset within 32 bits.
    package static let rowCountMax: Int = 100_000_000

    /// Builds a release's file. The bytes depend only on the rows that count, and not on their order.
    ///
    /// - Returns: the file, and a note for each kind of row that was left out.
    package static func build(snomed: consuming EditionRows?, dmd: consuming EditionRows? = nil)
        throws(ReleaseError) -> (bytes: [UInt8], notes: [String])
    {
        var writer = ColumnWriter()
        writer.column([snomed == nil ? 0 : 1, dmd == nil ? 0 : 1])
        var notes: [String] = []
        if let rows = consume snomed {
            var builder: EditionBuilder = try EditionBuilder(.snomed, rows)
            notes += try builder.write(to: &writer).map { "SNOMED CT: \($0)" }
        }
        if let rows = consume dmd {
            var builder: EditionBuilder = try EditionBuilder(.dmd, rows)
            notes += try builder.write(to: &writer).map { "dm+d: \($0)" }
        }
        return (writer.finish(), notes)
    }
}

/// Writes an edition's columns in the order in which `Edition` reads them.
struct EditionBuilder {
    let rows: EditionRows
    let numbering: Numbering
    /// These are in the order of their numbers.
    let concepts: [EditionRows.ConceptRow]
    private let modules: ModuleDependencies?
    private var notes: [String] = []

    init(_ system: Edition.System, _ rows: consuming EditionRows) throws(ReleaseError) {
        let conflicts: Int = rows.keepLatest()
        self.rows = rows
        modules = system == .snomed ? try ModuleDependencies(self.rows) : nil
        numbering = try Numbering(
            ids: self.rows.concepts.map(\.id), relationships: self.rows.relationships)
        var ordered: [EditionRows.ConceptRow] = self.rows.concepts
        for (row, number) in zip(self.rows.concepts, numbering.numbersByID) {
            ordered[number] = row
        }
        concepts = ordered
        notes = modules?.notes ?? []
        if conflicts > 0 {
            notes.append(
                "\(conflicts) rows differ from another with the same id and effectiveTime; "
                    + "an active row was preferred")
        }
    }

    mutating func write(to writer: inout ColumnWriter) throws(ReleaseError) -> [String] {
        let attributes: [EditionRows.RelationshipRow] = known(
            rows.relationships.filter { $0.state.isActive && $0.type != SCTID.isA },
            "relationships"
        ) { [$0.source, $0.type, $0.isConcrete ? $0.source : $0.value] }
        let descriptions: ListBuilder<EditionRows.DescriptionRow> = ListBuilder(
            count: concepts.count,
            grouping: known(rows.descriptions, "descriptions") { [$0.concept] }.map {
                (number(of: $0.concept), $0)
            }, key: { $0.0 }, value: { $0.1 })
        let members: [EditionRows.MemberRow] = known(
            rows.members.filter(refersToConcept),
            "reference set members"
        ) { [$0.component] }
        let identifiers: [EditionRows.MemberRow] = known(rows.identifiers, "identifiers") {
            [$0.component]
        }
        let lost: Int = members.count {
            $0.state.isActive && Association.historical.contains($0.set)
                && !rows.fields(of: $0).isEmpty && numbering.numbers[rows.value(0, of: $0)] == nil
        }
        if lost > 0 {
            notes.append("\(lost) historical associations lead to no concept in the files")
        }
        if rows.areFromRF2 {
            try requireFew("an active is-a relationship") { [numbering, concepts] in
                concepts[$0].state.isActive && concepts[$0].id != SCTID.root
                    && numbering.parents[$0].isEmpty
            }
            try requireFew("a description") { descriptions[$0].isEmpty }
        }

        var used = [Int](repeating: 0, count: rows.strings.texts.count)
        for row in attributes where row.isConcrete { used[Int(row.value)] = 1 }
        for row in descriptions.values { used[Int(row.language)] = 1 }
        for row in [members, identifiers].joined() {
            for (index, field) in rows.fields(of: row).enumerated() where field.kind == .string {
                used[Int(rows.value(index, of: row))] = 1
            }
        }
        let strings: (order: [Int], ranks: [Int]) = rows.strings.ranked(by: used)
        let dialects = DialectLists(rows, descriptions: descriptions.values)

        writer.column([modules?.module ?? 0, UInt64(clamping: rows.date ?? modules?.date ?? 0)])
        writer.column(dialects.defaults(isUK: modules?.isUK ?? true))
        writer.column(concepts) { $0.id }
        writer.column(numbering.numbersByID) { $0 }
        writer.states(concepts) { $0.state }
        writer.column(concepts) { $0.status }
        writer.lists(numbering.parents)
        writer.lists(numbering.children)
        writer.lists(numbering.runs)
        writer.texts(ListBuilder(strings.order.map { rows.strings.texts[$0] }))
        write(attributes, strings: strings.ranks, to: &writer)
        write(descriptions, dialects: dialects, strings: strings.ranks, to: &writer)
        writeSearchTable(descriptions, to: &writer)
        let others = Set<UInt64>(rows.members.filter { !refersToConcept($0) }.map(\.set))
        try write(members, referringToDescriptions: others, strings: strings.ranks, to: &writer)
        try write(identifiers, referringToDescriptions: [], strings: strings.ranks, to: &writer)
        return notes
    }

    func number(of id: UInt64) -> Int { numbering.numbers[id] ?? 0 }

    private func refersToConcept(_ member: EditionRows.MemberRow) -> Bool {
        SCTID.isConcept(member.component) || numbering.numbers[member.component] != nil
    }

    /// Leaves out the rows that name a concept that the edition lacks, which real releases have.
    private mutating func known<Row>(_ all: [Row], _ kind: String, ids: (Row) -> [UInt64]) -> [Row]
    {
        let numbers: [UInt64: Int] = numbering.numbers
        var example: UInt64 = .max
        let kept: [Row] = all.filter { (row: Row) -> Bool in
            guard let missing = ids(row).first(where: { numbers[$0] == nil }) else { return true }
            example = min(example, missing)
            return false
        }
        if kept.count < all.count {
            notes.append(
                "left out \(all.count - kept.count) \(kind) that refer to concepts that the files "
                    + "lack, such as \(example)")
        }
        return kept
    }

    /// Detects a file that is missing or cut short. Real releases have a few such concepts.
    private mutating func requireFew(_ lack: String, where lacks: (Int) -> Bool)
        throws(ReleaseError)
    {
        let found: [Int] = concepts.indices.filter(lacks)
        guard let first = found.first else { return }
        let fault: String = "\(found.count) concepts lack \(lack), such as \(concepts[first].id)"
        guard found.count <= min(concepts.count / 100, 100) else {
            throw ReleaseError("\(fault); a file is missing or incomplete")
        }
        notes.append(fault)
    }

    private func write(
        _ attributes: [EditionRows.RelationshipRow], strings: [Int], to writer: inout ColumnWriter
    ) {
        let count: Int = concepts.count
        typealias Entry = (source: Int, group: Int, type: Int, value: Int)
        let all: [Entry] = attributes.map { (row: EditionRows.RelationshipRow) -> Entry in
            let value: Int =
                row.isConcrete ? count + strings[Int(row.value)] : number(of: row.value)
            return (number(of: row.source), Int(row.group), number(of: row.type), value)
        }.sorted(by: <)
        let sorted: [Entry] = all.indices.filter { $0 == 0 || all[$0] != all[$0 - 1] }.map {
            all[$0]
        }
        let bySource = ListBuilder<Void>(count: count, grouping: sorted, key: \.source) { _ in }
        writer.column(bySource.starts) { $0 }
        writer.column(sorted) { $0.source }
        writer.column(sorted) { $0.group }
        writer.column(sorted) { $0.type }
        writer.column(sorted) { $0.value }
        writer.lists(
            ListBuilder<Int>(
                count: count, grouping: sorted.indices.filter { sorted[$0].value < count },
                key: { sorted[$0].value }, value: { $0 }))
    }
}
