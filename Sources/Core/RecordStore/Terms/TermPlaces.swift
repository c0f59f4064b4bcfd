import Primitives
import RecordModel

/// A term's value and a record's key.
struct TermPlace {
    var value: Bytes
    var key: Bytes
    var kind: Kind

    enum Kind {
        /// Table `index` says that the record has the term.
        case row
        /// The record may have the term.
        case candidate
        /// No match. It shows how far a search has got, so that a page can end here.
        case passed
    }

    func precedes(_ other: TermPlace) -> Bool {
        value == other.value ? key.precedes(other.key) : value.precedes(other.value)
    }
}

/// The places of the live records' terms that match, by value and then by key. It merges the rows of table `index` with
/// the terms that have none.
struct TermPlaces {
    private let layout: KeyLayout
    private let rows: TableCursor
    private var rowWasTaken = false
    private var covered: CoveredTerms?
    private var coveredHead: TermPlace?

    /// - Parameter after: it begins behind this place.
    init(
        _ match: TermMatch, after: TermPlace? = nil, _ shard: ShardView,
        within budget: LookupBudget? = nil
    ) throws(RecordStoreError) {
        layout = shard.layout
        var range = layout.index(match)
        if let after {
            let behind =
                layout.index(IndexTerm(name: match.name, value: after.value), after.key) + [0]
            if range.lower.precedes(behind) { range.lower = behind }
        }
        rows = try shard.tables.cursor(range)
        guard let name = TermCover.name(of: match, in: layout.keyspace),
            let index = try shard.derivedState(), index.coversTerms
        else { return }
        covered = CoveredTerms(name, match.values, after: after, shard, index.packing, budget)
    }

    mutating func next() throws(RecordStoreError) -> TermPlace? {
        if rowWasTaken { try rows.advance() }
        rowWasTaken = false
        var row: TermPlace?
        if let raw = rows.key {
            let (value, key) = try layout.parse(index: raw)
            row = TermPlace(value: value, key: key, kind: .row)
        }
        if coveredHead == nil {
            coveredHead = try covered?.next()
            if coveredHead == nil { covered = nil }
        }
        if let head = coveredHead, row?.precedes(head) != true {
            coveredHead = nil
            if row.map(head.precedes) ?? true { return head }
        }
        rowWasTaken = row != nil
        return row
    }
}

extension ShardView {
    /// Visits the keys of the live records with a term that matches, by value and then by key, until `body` returns false
    /// or the budget is exceeded.
    func forEachHolder(
        of match: TermMatch, within budget: LookupBudget?,
        _ body: (Bytes) throws(RecordStoreError) -> Bool
    ) throws(RecordStoreError) {
        var places = try TermPlaces(match, self, within: budget)
        while let place = try places.next(), budget?.isExceeded != true {
            if place.kind == .passed { continue }
            if place.kind == .candidate {
                let term = IndexTerm(name: match.name, value: place.value)
                let record = try newest(place.key)?.record
                budget?.charge(reading: record)
                guard record?.terms.contains(term) == true else { continue }
            }
            guard try body(place.key) else { return }
        }
    }

    /// Refuses a lookup whose terms may be in a derived index that a restore has not completed.
    func checkIndexed(_ matches: some Sequence<TermMatch>) throws(RecordReadFailure) {
        guard layout.keyspace.isFHIR,
            matches.contains(where: {
                TermCover.name(of: $0, in: layout.keyspace)?.needsPostings == true
            }),
            let restoring = try reading({ () throws(RecordStoreError) in try derivedState() })?
                .restoring
        else { return }
        throw .refused(.indexRestoring(secondsLeft: restoring.secondsLeft))
    }
}
