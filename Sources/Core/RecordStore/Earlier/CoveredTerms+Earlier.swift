import Primitives
import RecordModel

/// Finds the terms of one name that may have no rows, by value and then by key
/// (docs/formats/fhir-records.md, "Terms without rows").
///
/// Invariant: each place that `next` returns follows the one before it, and every covered term that matches is returned as a
/// candidate.
final class CoveredTerms {
    private let name: CoveredName
    private let shard: ShardView
    private let packing: DerivedIndexState.Packing?
    private let budget: LookupBudget?
    private let isExact: Bool
    /// The values that are left. `upper` is exclusive.
    private var lower: Bytes
    private let upper: Bytes?
    private var last: TermPlace?

    private var ids: TableCursor?
    private var postings: PostingWalk?
    /// Of a `systemToken`, the system whose values are being listed.
    private var system: Bytes?
    private var holders: ValueHolders?

    init(
        _ name: CoveredName, _ values: TermMatch.Values, _ shard: ShardView,
        _ packing: DerivedIndexState.Packing?, _ budget: LookupBudget?
    ) {
        self.budget = budget
        (self.name, self.shard, self.packing) = (name, shard, packing)
        switch values {
        case .exact(let value): (lower, upper, isExact) = (value, value + [0], true)
        case .prefix(let value): (lower, upper, isExact) = (value, value.prefixSuccessor, false)
        case .range(let from, let to): (lower, upper, isExact) = (from ?? [], to, false)
        }
    }

    /// Must not be called again after it has returned nil.
    func next() throws(RecordStoreError) -> TermPlace? {
        while let place = name.form == .id ? try nextID() : try nextByPostings() {
            guard last?.precedes(place) != false else { continue }
            last = place
            return place
        }
        return nil
    }

    private func isBeyond(_ value: Bytes) -> Bool { upper.map { !value.precedes($0) } ?? false }

    private func nextID() throws(RecordStoreError) -> TermPlace? {
        if let ids {
            try ids.advance()
        } else {
            let end: Bytes =
                upper.map { name.keyPrefix + $0 } ?? TermRange.prefix(name.keyPrefix).upper
            ids = try shard.tables.cursor(
                shard.layout.current(in: KeyRange(lower: name.keyPrefix + lower, end: .before(end)))
            )
        }
        guard let row = ids?.key else { return nil }
        let key = try shard.layout.key(ofCurrent: row)
        return TermPlace(value: Bytes(key[name.keyPrefix.count...]), key: key, kind: .candidate)
    }

    private func nextByPostings() throws(RecordStoreError) -> TermPlace? {
        if let place = try holders?.next() { return place }
        holders = nil
        if postings == nil { try begin() }
        while let walk = postings {
            guard let term = walk.head?.term else {
                guard try beginNextSystem() else { return nil }
                continue
            }
            guard let value = name.value(of: term, system: system), !value.precedes(lower) else {
                try walk.skip(to: term + [0])
                continue
            }
            if isBeyond(value) { return nil }
            if let terms = name.terms(for: value), terms.contains(term) {
                let after: Bytes = last.flatMap { $0.value == value ? $0.key : nil } ?? []
                holders = ValueHolders(of: value, name, in: terms, after: after, walk, shard)
            } else {
                try walk.skip(to: term + [0])
            }
            return TermPlace(value: value, key: [], kind: .passed)
        }
        return nil
    }

    private func begin() throws(RecordStoreError) {
        guard !isBeyond(lower) else { return }
        if isExact {
            if let terms = name.terms(for: lower) { postings = try walk(terms) }
        } else if name.form != .systemToken {
            postings = try walk(name.terms(from: lower[...]))
        } else if let zero = lower.firstIndex(of: 0) {
            system = Bytes(lower[..<zero])
            postings = try walk(name.terms(from: lower[(zero + 1)...]))
        } else {
            try beginSystem(from: lower)
        }
    }

    private func beginNextSystem() throws(RecordStoreError) -> Bool {
        postings = nil
        if let system { try beginSystem(from: system + [1]) }
        return postings != nil
    }

    /// Postings are ordered by code, so finding a system reads all distinct terms of the parameter.
    private func beginSystem(from least: Bytes) throws(RecordStoreError) {
        guard !isBeyond(least) else { return }
        let all = try walk(name.terms(from: []))
        var found: Bytes?
        while let term = all.head?.term {
            if let zero = term.dropFirst(name.head.count).firstIndex(of: 0) {
                let own = Bytes(term[(zero + 1)...])
                if !own.precedes(least), found.map(own.precedes) ?? true { found = own }
            }
            try all.skip(to: term + [0])
        }
        guard let found, !isBeyond(found + [0]) else { return }
        (system, postings) = (found, try walk(name.terms(from: [])))
    }

    private func walk(_ terms: TermRange) throws(RecordStoreError) -> PostingWalk {
        try PostingWalk(try shard.postings(in: terms, packing), budget)
    }
}

/// Postings in ascending order, with one read ahead. They end where the budget does.
private final class PostingWalk {
    private let cursor: PostingCursor
    let budget: LookupBudget?
    private(set) var head: DerivedPosting?

    init(_ cursor: PostingCursor, _ budget: LookupBudget?) throws(RecordStoreError) {
        (self.cursor, self.budget) = (cursor, budget)
        try advance()
    }

    func advance() throws(RecordStoreError) {
        budget?.charge()
        head = budget?.isExceeded == true ? nil : try cursor.nextInStore()
    }

    /// To the first posting whose term is not below this one. A step is cheaper than a seek, and usually enough.
    func skip(to term: Bytes) throws(RecordStoreError) {
        if head?.term.precedes(term) == true { try advance() }
        guard head?.term.precedes(term) == true else { return }
        cursor.scan.seek(to: KeyLayout.posting(term))
        try advance()
    }
}

/// The records that may have one value, in key order.
///
/// Postings are in the order of writes, so their keys are in order only once all their entries have been read. That suits a
/// rare value. A common one is found sooner among the type's records. The two plans run in turns.
private final class ValueHolders {
    /// Entries that are read before the first record, so that most values need no scan.
    private static let headStart = 64
    /// With more keys in memory, only the scan continues.
    private static let keysMax = 100_000

    private let term: IndexTerm
    private let keyPrefix: Bytes
    private let terms: TermRange
    private let postings: PostingWalk
    private let shard: ShardView
    /// The last key that has been returned or scanned.
    private var after: Bytes
    private var keys: [Bytes] = []
    private var isSorted = false
    private var scan: TableCursor?

    /// - Parameter postings: at the first of `terms`, and beyond them once `next` has returned nil.
    init(
        of value: Bytes, _ name: CoveredName, in terms: TermRange, after: Bytes,
        _ postings: PostingWalk, _ shard: ShardView
    ) {
        (term, keyPrefix) = (IndexTerm(name: name.name, value: value), name.keyPrefix)
        (self.terms, self.after, self.postings, self.shard) = (terms, after, postings, shard)
    }

    func next() throws(RecordStoreError) -> TermPlace? {
        if !isSorted, keys.count < Self.keysMax, try gather(scan == nil ? Self.headStart : 1) {
            keys = keys.filter(after.precedes).sorted { $1.precedes($0) }
            isSorted = true
        }
        guard isSorted else { return try scanRecord() }
        return keys.popLast().map { TermPlace(value: term.value, key: $0, kind: .candidate) }
    }

    /// - Returns: true once it has all keys.
    private func gather(_ count: Int) throws(RecordStoreError) -> Bool {
        var left = count
        while let posting = postings.head, posting.term.precedes(terms.upper) {
            guard left > 0 else { return false }
            guard let key = try shard.derivedEntry(at: posting.position)?.key else {
                throw .inconsistent("a term in table derived has no entry")
            }
            if after.precedes(key) { keys.append(key) }
            try postings.advance()
            left -= 1
        }
        return true
    }

    private func scanRecord() throws(RecordStoreError) -> TermPlace? {
        if let scan {
            try scan.advance()
        } else {
            let range = KeyRange(
                lower: after.precedes(keyPrefix) ? keyPrefix : after + [0],
                end: .before(TermRange.prefix(keyPrefix).upper))
            scan = try shard.tables.cursor(shard.layout.current(in: range))
        }
        guard let scan, let row = scan.key else {
            try postings.skip(to: terms.upper)
            return nil
        }
        after = try shard.layout.key(ofCurrent: row)
        let record = try StoredVersion.decode(scan.value, key: after, in: .current).record
        postings.budget?.charge(reading: record)
        return TermPlace(
            value: term.value, key: after,
            kind: record?.terms.contains(term) == true ? .candidate : .passed)
    }
}
