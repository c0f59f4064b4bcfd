import Primitives
import RecordModel

// Log entries of release 0.5.0 may have conditions on terms without rows. Their outcome depends on the steps that the
// lookup takes, so every replica must take the same ones (docs/formats/fhir-records.md, "Terms without rows").

/// The steps that one batch's conditions and checks may take to find terms without rows.
///
/// It counts only live postings and records, so every replica runs out at the same step. A lookup then ends early, and its
/// result must be discarded.
final class LookupBudget {
    private var steps: Int

    init(steps: Int) { self.steps = steps }

    var isExceeded: Bool { steps < 0 }

    /// - Parameter record: the one that the step has read, if any.
    func charge(reading record: Record? = nil) {
        steps -= 1 + (record?.value.count ?? 0) / QueryLimits.valueBytesPerWork
    }
}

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
        /// No match.
        case passed
    }

    func precedes(_ other: TermPlace) -> Bool {
        value == other.value ? key.precedes(other.key) : value.precedes(other.value)
    }
}

extension ShardView {
    /// As `forEachHolder`, for a term that may lack rows. It merges the rows with the candidates.
    func forEachHolder(
        of match: TermMatch, _ covered: CoveredTerms, within budget: LookupBudget?,
        _ body: (Bytes) throws(RecordStoreError) -> Bool
    ) throws(RecordStoreError) {
        let rows = try tables.cursor(layout.index(match))
        var (head, hasEnded): (TermPlace?, Bool) = (nil, false)
        while true {
            var row: TermPlace?
            if let raw = rows.key {
                let (value, key) = try layout.parse(index: raw)
                row = TermPlace(value: value, key: key, kind: .row)
            }
            if head == nil, !hasEnded { head = try covered.next() }
            hasEnded = head == nil
            var next: TermPlace? = row
            if let candidate = head, row?.precedes(candidate) != true {
                head = nil
                if row.map(candidate.precedes) ?? true { next = candidate }
            }
            guard let place = next, budget?.isExceeded != true else { return }
            switch place.kind {
            case .passed: continue
            case .row: try rows.advance()
            case .candidate:
                let term = IndexTerm(name: match.name, value: place.value)
                let record = try newest(place.key)?.record
                budget?.charge(reading: record)
                guard record?.terms.contains(term) == true else { continue }
            }
            guard try body(place.key) else { return }
        }
    }

    /// nil if every term that matches has a row.
    func coveredTerms(of match: TermMatch, within budget: LookupBudget?) throws(RecordStoreError)
        -> CoveredTerms?
    {
        guard let name = TermCover.name(of: match, among: layout.retiredTerms),
            let index = try derivedState(), index.coversTerms
        else { return nil }
        return CoveredTerms(name, match.values, self, index.packing, budget)
    }

    /// Refuses a lookup whose terms may be in a derived index that a restore has not completed.
    func checkIndexed(_ matches: some Sequence<TermMatch>) throws(RecordReadFailure) {
        guard layout.keyspace.isFHIR,
            matches.contains(where: {
                TermCover.name(of: $0, among: layout.retiredTerms)?.needsPostings == true
            }),
            let restoring = try reading({ () throws(RecordStoreError) in try derivedState() })?
                .restoring
        else { return }
        throw .refused(.indexRestoring(secondsLeft: restoring.secondsLeft))
    }
}
