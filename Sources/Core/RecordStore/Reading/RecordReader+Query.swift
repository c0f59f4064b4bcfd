import Primitives
import RecordModel

extension RecordReader {
    /// Records by their terms, as they are or as they were. The first clause is looked up in the index,
    /// alternative by alternative; each record found is read, and checked against the other clauses by
    /// its own terms. It is given at the first place only where the driving clause finds it, which its
    /// terms alone decide, so that pages need no memory of those before.
    package func query(
        _ query: RecordQuery, _ limits: QueryLimits = QueryLimits()
    ) throws(RecordReadFailure) -> QueryResult {
        let shard = try shard()
        guard query.limit >= 1, !query.clauses.isEmpty,
            query.clauses.allSatisfy({ !$0.alternatives.isEmpty })
        else {
            throw .refused(
                .malformed(
                    "a query needs a clause, an alternative in each clause, and a limit above zero")
            )
        }
        for match in query.clauses.lazy.flatMap(\.alternatives) {
            if let refusal = match.retirement(among: shard.layout.retiredTerms) {
                throw .refused(refusal)
            }
        }
        try checkReadable(query.revision ?? revision)
        try checkPrepared(Footprint(query.clauses), at: query.revision)
        let past = shard.cut(query.revision ?? revision)
        let changed = try PastMatches.find(query, at: past, limits, shard)
        return try reading { () throws(RecordStoreError) in
            var page = QueryPage(query, at: past, limits, shard)
            page.mayHold = mayHold
            try page.fill(changed)
            return page.result
        }
    }

    /// The keys of the first records that `query` finds by one term. It reads only the index.
    ///
    /// - Returns: nil if the index alone cannot tell.
    package func keys(withTerm term: IndexTerm, limit: Int) throws(RecordReadFailure) -> [Bytes]? {
        let match = TermMatch(name: term.name, values: .exact(term.value))
        guard !isClosed, cut == nil, pendingTransactions.isEmpty,
            TermCover.name(of: match, among: layout.retiredTerms) == nil
        else { return nil }
        let range: RawRange = layout.index(match)
        var keys: [Bytes] = []
        do throws(RecordStoreError) {
            let rows: TableCursor = try tables.cursor(range)
            while keys.count < limit, let row = rows.key {
                var offset: Int = range.lower.count
                guard let key = OrderedBytes.read(row, at: &offset), offset == row.count else {
                    throw RecordStoreError.corruptRow(table: "index", nil)
                }
                keys.append(key)
                try rows.advance()
            }
        } catch {
            throw .store(error)
        }
        return keys
    }
}

/// One page. The index tells of live records only, so a query of the past has two sources: the index
/// for what has not been written since, and `PastMatches` for what has. Both are in the order of their
/// places, and are merged.
///
/// Invariant: every match at or before `position` is in this page or one before it, and none behind.
private struct QueryPage {
    private let query: RecordQuery
    private let past: RevisionCut
    private let limits: QueryLimits
    private let shard: ShardView
    var mayHold: (@Sendable (Int) -> Bool)?
    private(set) var result: QueryResult
    private var bytes = 0
    private var work = 0
    private var position: QueryPosition?

    init(_ query: RecordQuery, at past: RevisionCut, _ limits: QueryLimits, _ shard: ShardView) {
        self.query = query
        self.past = past
        self.limits = limits
        self.shard = shard
        position = query.after
        result = QueryResult(revision: past.revision)
    }

    mutating func fill(_ changed: [PastMatches.Match]) throws(RecordStoreError) {
        var changed = changed[...]
        let alternatives = query.clauses[0].alternatives
        let first = Int(query.after?.alternative ?? 0)
        for number in alternatives.indices.dropFirst(first) {
            var range = shard.layout.index(alternatives[number])
            if let last = query.after, number == first {
                let term = IndexTerm(name: alternatives[number].name, value: last.value)
                let behind: Bytes = shard.layout.index(term, last.key) + [0]
                if range.lower.precedes(behind) { range.lower = behind }
            }
            let rows = try shard.tables.cursor(range)
            while let row = rows.key {
                let (value, key) = try shard.layout.parse(index: row)
                let place = QueryPosition(alternative: UInt32(number), value: value, key: key)
                guard try take(&changed, through: place), try pass(place) else { return }
                try rows.advance()
            }
        }
        _ = try take(&changed, through: nil)
    }

    /// What the index names. False: the page ends before it.
    private mutating func pass(_ place: QueryPosition) throws(RecordStoreError) -> Bool {
        guard work < limits.workMax, !isGivenUp else { return end() }
        guard let record = try shard.newest(place.key)?.record else {
            throw .inconsistent("an index row refers to a missing record")
        }
        result.keysRead += 2
        work += 1 + record.value.count / QueryLimits.valueBytesPerWork
        if record.modRevision <= past.revision(of: place.key), query.place(of: record) == place,
            query.holds(for: record)
        {
            guard add(record) else { return end() }
        }
        position = place
        return true
    }

    /// What has been written since and stood at the place or before it. The same place may be named by
    /// the index as well, for a version that is too new: this one must have its turn first.
    private mutating func take(
        _ changed: inout ArraySlice<PastMatches.Match>, through place: QueryPosition?
    ) throws(RecordStoreError) -> Bool {
        while let next = changed.first {
            if let place, place < next.place { return true }
            if isGivenUp { return end() }
            guard let record = try shard.superseded(next.place.key, next.version) else {
                throw .inconsistent("a version disappeared during the query")
            }
            guard add(record) else { return end() }
            position = next.place
            changed.removeFirst()
        }
        return true
    }

    private mutating func add(_ record: Record) -> Bool {
        let record = record.only(query.parts)
        let total: Int = bytes + record.answerBytes
        guard result.records.count < query.limit,
            result.records.isEmpty || total <= limits.bytesMax && mayHold?(total) != false
        else { return false }
        bytes = total
        result.records.append(record)
        return true
    }

    private var isGivenUp: Bool { shard.isAwaited?() == false }

    private mutating func end() -> Bool {
        result.next = position
        return false
    }
}

extension RecordQuery.Clause {
    func holds(for record: Record) -> Bool {
        alternatives.contains { alternative in record.terms.contains { alternative.matches($0) } }
    }
}

extension RecordQuery {
    /// Where the results hold the record: at the first alternative of the driving clause that matches,
    /// by the least value that does. nil where none does.
    func place(of record: Record) -> QueryPosition? {
        for (number, alternative) in clauses[0].alternatives.enumerated() {
            if let term = record.terms.first(where: alternative.matches) {
                return QueryPosition(
                    alternative: UInt32(number), value: term.value, key: record.key)
            }
        }
        return nil
    }

    /// Whether the clauses hold that do not drive the search.
    func holds(for record: Record) -> Bool {
        clauses.dropFirst().allSatisfy { $0.holds(for: record) }
    }
}
