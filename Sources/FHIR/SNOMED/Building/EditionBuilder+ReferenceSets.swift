extension EditionBuilder {
    /// Writes what `ReferenceSet.all` reads.
    func write(
        _ members: [EditionRows.MemberRow], referringToDescriptions others: Set<UInt64>,
        strings: [Int], to writer: inout ColumnWriter
    ) throws(ReleaseError) {
        let sets: [UInt64: [EditionRows.MemberRow]] = Dictionary(grouping: members, by: \.set)
        let ids: [UInt64] = others.union(sets.keys).sorted()
        writer.column(ids)
        for id in ids {
            let fields: [ReferenceSet.Field] = try fields(of: sets[id] ?? [], in: id)
            func value(_ field: Int, of row: EditionRows.MemberRow) -> UInt64 {
                let stored: UInt64 = rows.value(field, of: row)
                return fields[field].kind == .string ? UInt64(strings[Int(stored)]) : stored
            }
            func rest(of row: EditionRows.MemberRow) -> [UInt64] {
                let time = UInt64(truncatingIfNeeded: row.state.effectiveTime)
                return fields.indices.map { value($0, of: row) }
                    + [row.state.isActive ? 1 : 0, row.state.module, time]
            }
            var sorted: [(number: Int, row: EditionRows.MemberRow)] = (sets[id] ?? []).map {
                (number(of: $0.component), $0)
            }
            sorted.sort {
                $0.number == $1.number
                    ? rest(of: $0.row).lexicographicallyPrecedes(rest(of: $1.row))
                    : $0.number < $1.number
            }
            writer.column([others.contains(id) ? 1 : 0])
            writer.texts(ListBuilder(fields.map(\.name.utf8)))
            writer.column(fields) { $0.kind.rawValue }
            writer.column(sorted) { $0.number }
            writer.states(sorted) { $0.row.state }
            for field in fields.indices { writer.column(sorted) { value(field, of: $0.row) } }
            let first: [UInt64] = fields.isEmpty ? [] : sorted.map { value(0, of: $0.row) }
            writer.column(first.indices.sorted { (first[$0], $0) < (first[$1], $1) }) { $0 }
        }
    }

    /// Files can spell a field's name differently, but must agree on the types.
    private func fields(of members: [EditionRows.MemberRow], in set: UInt64) throws(ReleaseError)
        -> [ReferenceSet.Field]
    {
        let patterns: [[ReferenceSet.Field]] = Set(members.lazy.map(\.pattern)).map {
            rows.patterns[Int($0)]
        }
        guard Set(patterns.map { $0.map(\.kind) }).count <= 1 else {
            throw ReleaseError("reference set \(set) has members in files of different patterns")
        }
        return patterns.max { $0.map(\.name).lexicographicallyPrecedes($1.map(\.name)) } ?? []
    }
}
