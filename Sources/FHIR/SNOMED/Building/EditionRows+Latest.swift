extension EditionRows {
    /// Keeps one row for each identifier, and sorts the rows by identifier.
    ///
    /// - Returns: the number of rows that differ from another with the same effective time.
    mutating func keepLatest() -> Int {
        let (strings, tokens, terms) = (strings.texts, tokens.texts, terms)
        let (patterns, fieldValues) = (patterns, fieldValues)
        func spelled(_ text: [UInt8]) -> [UInt64] { text.map { UInt64($0) } + [256] }
        func content(_ row: MemberRow) -> [UInt64] {
            let fields: [ReferenceSet.Field] = patterns[Int(row.pattern)]
            return [row.set, row.component]
                + fields.indices.flatMap { (field: Int) -> [UInt64] in
                    let value: UInt64 = fieldValues[Int(row.values) + field]
                    return fields[field].kind == .string ? spelled(strings[Int(value)]) : [value]
                }
        }
        var conflicts: Int = concepts.keepLatest(id: { (0, $0.id) }, state: \.state) { [$0.status] }
        conflicts += descriptions.keepLatest(id: { (0, $0.id) }, state: \.state) {
            let words: [UInt64] = terms[Int($0.term)].flatMap { spelled(tokens[Int($0)]) }
            let language: [UInt64] = spelled(strings[Int($0.language)])
            return [$0.concept, $0.type, $0.caseSignificance] + language + words
        }
        conflicts += relationships.keepLatest(id: { (0, $0.id) }, state: \.state) {
            let value: [UInt64] = $0.isConcrete ? spelled(strings[Int($0.value)]) : [$0.value]
            return [$0.source, $0.type, UInt64(truncatingIfNeeded: $0.group)] + value
        }
        conflicts += members.keepLatest(id: { $0.id }, state: \.state, content: content)
        return conflicts + identifiers.keepLatest(id: { $0.id }, state: \.state, content: content)
    }
}

extension Array {
    /// Among rows of one time an active one wins, and then the content decides, so that the order
    /// of the input does not.
    @inline(__always) fileprivate mutating func keepLatest(
        id: (Element) -> (UInt64, UInt64), state: (Element) -> RowState,
        content: (Element) -> [UInt64]
    ) -> Int {
        func rank(_ row: Element) -> [UInt64] {
            [state(row).isActive ? 1 : 0, state(row).module] + content(row)
        }
        sort {
            id($0) == id($1) ? state($0).effectiveTime > state($1).effectiveTime : id($0) < id($1)
        }
        var (kept, conflicts): (Int, Int) = (0, 0)
        for index in indices {
            let row: Element = self[index]
            if kept == 0 || id(row) == (0, 0) || id(row) != id(self[kept - 1]) {
                self[kept] = row
                kept += 1
            } else if state(row).effectiveTime == state(self[kept - 1]).effectiveTime {
                let (old, new): ([UInt64], [UInt64]) = (rank(self[kept - 1]), rank(row))
                if old != new { conflicts += 1 }
                if old.lexicographicallyPrecedes(new) { self[kept - 1] = row }
            }
        }
        removeLast(count - kept)
        return conflicts
    }
}
