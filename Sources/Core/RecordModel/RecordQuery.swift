import Primitives

/// What the value of a term must be.
package struct TermMatch: Hashable, Sendable {
    package enum Values: Hashable, Sendable {
        case exact(Bytes)
        case prefix(Bytes)
        /// Half-open; nil is unbounded on that side.
        case range(from: Bytes?, to: Bytes?)
    }
    package var name: Bytes
    package var values: Values
    package init(name: Bytes, values: Values) {
        self.name = name
        self.values = values
    }

    package func matches(_ term: IndexTerm) -> Bool {
        guard term.name == name else { return false }
        switch values {
        case .exact(let value): return term.value == value
        case .prefix(let prefix): return term.value.starts(with: prefix)
        case .range(let from, let to):
            if let from, term.value.lexicographicallyPrecedes(from) { return false }
            if let to, !term.value.lexicographicallyPrecedes(to) { return false }
            return true
        }
    }
}

/// Records whose terms satisfy every clause. The first clause drives the search through the index:
/// what it matches bounds the keys read. The others are checked on the records' own terms.
package struct RecordQuery: Hashable, Sendable {
    /// A clause holds when any of its alternatives matches any term of the record.
    package struct Clause: Hashable, Sendable {
        package var alternatives: [TermMatch]
        package init(anyOf alternatives: [TermMatch]) { self.alternatives = alternatives }
    }

    /// At least one clause, each with at least one alternative.
    package var clauses: [Clause]
    /// Records in a page, at least 1.
    package var limit: Int
    /// Where the page before ended, from its `QueryResult`.
    package var after: QueryPosition?
    /// The records as of then; nil is the newest. Pages of one revision join without gap or repetition,
    /// whatever is written between them.
    package var revision: Revision?
    package var parts: RecordParts

    package init(
        clauses: [Clause], limit: Int, after: QueryPosition? = nil, revision: Revision? = nil,
        parts: RecordParts = .everything
    ) {
        self.clauses = clauses
        self.limit = limit
        self.after = after
        self.revision = revision
        self.parts = parts
    }
}

/// How much of each record is told.
package enum RecordParts: Hashable, Sendable {
    /// Its key, revisions, version, lease and time.
    case keys
    /// And its terms.
    case terms
    case everything
}

extension Record {
    package func only(_ parts: RecordParts) -> Record {
        if parts == .everything { return self }
        var record = self
        record.value = []
        record.contentType = []
        record.checksum = nil
        if parts == .keys { record.terms = [] }
        return record
    }
}

/// A condition of a transaction: since a revision nothing was written that satisfies every clause.
/// With it what a query at that revision found is still all that it finds, but for records that no
/// longer match, which their own revision tells.
///
/// Its price is that of the changes since, whatever the query cost.
package struct QueryGuard: Hashable, Sendable {
    /// What a transaction's guards may cost together: each change since counts once, once more for each
    /// guard that is compared with it, and for each `valueBytesPerWork` of the record's value. Where it
    /// would be more, or where a compaction may have hidden changes, the condition does not hold: the
    /// query must be asked anew. Part of what entries mean, as `CommandLimits` are.
    package static let workMax = 20_000
    package static let valueBytesPerWork = 4_096

    package var clauses: [RecordQuery.Clause]
    package var since: Revision

    package init(_ clauses: [RecordQuery.Clause], since: Revision) {
        self.clauses = clauses
        self.since = since
    }
}

/// A place in the order of a query's results: which alternative of the driving clause, then the
/// term's value, then the record's key.
package struct QueryPosition: Hashable, Comparable, Sendable {
    package var alternative: UInt32
    package var value: Bytes
    package var key: Bytes
    package init(alternative: UInt32, value: Bytes, key: Bytes) {
        self.alternative = alternative
        self.value = value
        self.key = key
    }

    package static func < (a: Self, b: Self) -> Bool {
        if a.alternative != b.alternative { return a.alternative < b.alternative }
        if a.value != b.value { return a.value.lexicographicallyPrecedes(b.value) }
        return a.key.lexicographicallyPrecedes(b.key)
    }
}

package struct QueryResult: Hashable, Sendable {
    /// Each record once, in the driving clause's order.
    package var records: [Record]
    /// nil at the end of the results. A page may hold fewer records than its limit, and none, before
    /// that (`QueryLimits`).
    package var next: QueryPosition?
    /// Index and record keys that were looked at: the work done, for tests and metrics.
    package var keysRead: Int
    /// Where the shard stood.
    package var revision: Revision
    package init(
        records: [Record] = [], next: QueryPosition? = nil, keysRead: Int = 0, revision: Revision
    ) {
        self.records = records
        self.next = next
        self.keysRead = keysRead
        self.revision = revision
    }
}
