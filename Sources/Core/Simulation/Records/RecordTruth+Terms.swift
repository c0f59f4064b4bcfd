import Primitives
import RecordModel

// What terms lead to (docs/client/records.md).
extension RecordTruth {
    /// Records that carry, for each clause, a term that one of its alternatives asks for: in the order of
    /// the first clause's alternatives, of the least value found there, and of their keys.
    mutating func matches(
        _ clauses: [RecordQuery.Clause], at past: Revision
    ) -> [(Bytes, Revision)] {
        var found: [(alternative: Int, value: Bytes, key: Bytes, revision: Revision)] = []
        for (record, extras) in records(.everything, at: past) where extras.meet(clauses) {
            for (number, alternative) in clauses[0].alternatives.enumerated() {
                guard let term = extras.terms.first(where: alternative.isMet) else { continue }
                found.append((number, term.value, record.key, record.modRevision))
                break
            }
        }
        found.sort { a, b in
            if a.alternative != b.alternative { return a.alternative < b.alternative }
            if a.value != b.value { return a.value.lexicographicallyPrecedes(b.value) }
            return a.key.lexicographicallyPrecedes(b.key)
        }
        return found.map { ($0.key, $0.revision) }
    }

    /// Whether nothing was written since that a guard looks out for, and is there now. Where a compaction
    /// may have hidden changes, it does not hold.
    mutating func holds(_ query: QueryGuard) -> Bool {
        query.since >= past.floor
            && records(.everything, at: revision).allSatisfy { record, extras in
                record.modRevision <= query.since || !extras.meet(query.clauses)
            }
    }
}

extension RecordTruth.Extras {
    fileprivate func meet(_ clauses: [RecordQuery.Clause]) -> Bool {
        clauses.allSatisfy { clause in
            clause.alternatives.contains { terms.contains(where: $0.isMet) }
        }
    }
}

extension TermMatch {
    /// Of the values that the workload asks for.
    fileprivate func isMet(_ term: IndexTerm) -> Bool {
        guard term.name == name else { return false }
        switch values {
        case .exact(let value): return term.value == value
        case .prefix(let prefix): return term.value.starts(with: prefix)
        case .range(let from, _): return !term.value.lexicographicallyPrecedes(from ?? [])
        }
    }
}
