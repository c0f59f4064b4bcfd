import Primitives
import RecordModel

extension ShardView {
    /// Whether nothing has been written that a guard looks out for. One pass over the changes serves
    /// all guards.
    func hold(_ guards: [QueryGuard]) throws(RecordStoreError) -> Bool {
        guard let since = guards.map(\.since).min() else { return true }
        // Below the floor changes may have been removed, here and not elsewhere.
        if since < historyFloor { return false }
        // The query ran on a history that a restore has lost.
        if guards.contains(where: { skippedRevisions.resumption(after: $0.since) != nil }) {
            return false
        }
        let changes = layout.revisions(after: max(since, .none))
        let cursor = try tables.cursor(changes)
        let lookout = GuardLookout(guards)
        var work = 0
        while let row = cursor.key {
            work += 1
            guard work <= QueryGuard.workMax else { return false }
            let change = try StoredChange(decoding: cursor.value, under: row)
            // Of a record that was written several times the newest version is looked at each time:
            // what it was between matters to nobody.
            if !change.isDeletion, let record = try newest(change.key)?.record {
                work += record.value.count / QueryGuard.valueBytesPerWork
                if lookout.concerns(record, &work) { return false }
            }
            try cursor.advance()
        }
        return work <= QueryGuard.workMax
    }
}

/// Guards by the exact terms of their first clauses, so that a transaction with a thousand of them
/// costs little more for each change than one with one.
private struct GuardLookout {
    let guards: [QueryGuard]
    private var byTerm: [IndexTerm: [Int]] = [:]
    /// Places of the guards whose first clause has other alternatives.
    private var unsorted: [Int] = []

    init(_ guards: [QueryGuard]) {
        self.guards = guards
        for (place, query) in guards.enumerated() {
            let alternatives = query.clauses.first?.alternatives ?? []
            let terms = alternatives.compactMap(\.exactTerm)
            if terms.isEmpty || terms.count < alternatives.count {
                unsorted.append(place)
            } else {
                for term in terms { byTerm[term, default: []].append(place) }
            }
        }
    }

    /// - Parameter work: grows by the guards that were compared.
    func concerns(_ record: Record, _ work: inout Int) -> Bool {
        if isNews(record, unsorted, &work) { return true }
        guard !byTerm.isEmpty else { return false }
        for term in record.terms {
            if let places = byTerm[term], isNews(record, places, &work) { return true }
        }
        return false
    }

    private func isNews(_ record: Record, _ places: [Int], _ work: inout Int) -> Bool {
        for place in places {
            work += 1
            // The caller finds that it was too much.
            if work > QueryGuard.workMax { return false }
            if record.modRevision > guards[place].since,
                guards[place].clauses.allSatisfy({ $0.holds(for: record) })
            {
                return true
            }
        }
        return false
    }
}

extension TermMatch {
    fileprivate var exactTerm: IndexTerm? {
        guard case .exact(let value) = values else { return nil }
        return IndexTerm(name: name, value: value)
    }
}
