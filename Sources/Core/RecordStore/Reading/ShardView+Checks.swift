import Primitives
import RecordModel

extension ShardView {
    /// Visits the keys of the live records with a term that matches, by value and then by key, until `body` returns false
    /// or the budget is exceeded.
    func forEachHolder(
        of match: TermMatch, within budget: LookupBudget?,
        _ body: (Bytes) throws(RecordStoreError) -> Bool
    ) throws(RecordStoreError) {
        if let covered = try coveredTerms(of: match, within: budget) {
            return try forEachHolder(of: match, covered, within: budget, body)
        }
        let rows = try tables.cursor(layout.index(match))
        while let row = rows.key, budget?.isExceeded != true,
            try body(layout.parse(index: row).key)
        {
            try rows.advance()
        }
    }

    /// A record that the check does not expect as it is, or expects in vain. It reads at most one record more than the
    /// check lists.
    func mismatch(of check: RecordCheck, within budget: LookupBudget?) throws(RecordStoreError)
        -> RecordCheck.Version?
    {
        let expected = Dictionary(check.expected.map { ($0.key, $0.modRevision) }) { $1 }
        var (seen, wrong): (Set<Bytes>, RecordCheck.Version?) = ([], nil)
        func accepts(_ key: Bytes, _ revision: Revision) -> Bool {
            seen.insert(key)
            if expected[key] != revision {
                wrong = RecordCheck.Version(key: key, modRevision: revision)
            }
            return wrong == nil
        }
        switch check.scope {
        case .keys(let range): try forEachNewest(in: range) { accepts($0.key, $0.modRevision) }
        case .term(let match):
            try forEachHolder(of: match, within: budget) { key throws(RecordStoreError) in
                if seen.contains(key) { return true }
                return accepts(key, try newest(key)?.record.modRevision ?? .none)
            }
        }
        guard wrong == nil, let missing = check.expected.first(where: { !seen.contains($0.key) })
        else { return wrong }
        return RecordCheck.Version(
            key: missing.key, modRevision: try newest(missing.key)?.record.modRevision ?? .none)
    }
}
