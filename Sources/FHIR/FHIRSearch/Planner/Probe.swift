import Primitives
import RecordModel
import RecordStore

/// Gathers the postings of one criterion, some at a time.
struct Probe {
    /// Postings of a rejected term that are read before the rest are skipped with a seek.
    private static let rejectedRowsMax = 16

    let all: [TermFilter]
    /// Read in place of filters.
    let wholeType: (name: String, window: Range<VersionPosition>)?
    private(set) var rows = 0
    private var filters: ArraySlice<TermFilter>
    private var typeCursor: TermCursor?
    private var cursor: PostingCursor?
    private var positions: [VersionPosition] = []
    /// Of the last posting.
    private var term: Bytes = []
    /// The postings of `term` so far; nil if the filter accepts it.
    private var rejectedRows: Int?
    /// The distinct terms so far.
    private var termCount = 0

    init(_ filters: [TermFilter], wholeType: (String, Range<VersionPosition>)? = nil) {
        (all, self.filters, self.wholeType) = (filters, filters[...], wholeType)
    }

    /// It keeps its counts, but frees its positions. It starts again if it is advanced.
    var emptied: Probe {
        var probe = Probe(all, wholeType: wholeType)
        probe.rows = rows
        return probe
    }

    /// The revisions that the postings so far span.
    var spread: Int64 {
        (positions.max()?.revision.rawValue ?? 0) - (positions.min()?.revision.rawValue ?? 0)
    }

    /// The positions so far, ascending and each once.
    func positions(in window: Range<VersionPosition>) -> [VersionPosition] {
        var found = positions.filter(window.contains)
        found.sort()
        var previous: VersionPosition?
        found.removeAll { position in
            defer { previous = position }
            return position == previous
        }
        return found
    }

    /// - Returns: true once all postings have been gathered.
    mutating func advance(_ view: SearchView, by count: Int) throws -> Bool {
        if typeCursor == nil, let wholeType {
            typeCursor = try view.reader.postings(
                of: Term.all(of: wholeType.name), in: wholeType.window, descending: false)
        }
        for _ in 0..<count {
            if let position = try typeCursor?.next() {
                rows += 1
                try view.charge(steps: 1)
                positions.append(position)
                continue
            }
            guard !filters.isEmpty else { return true }
            if cursor == nil {
                view.plan.seeks += 1
                try view.charge(SearchLimits.entryWork)
                cursor = try view.reader.postings(in: filters[filters.startIndex].range)
            }
            guard let posting = try cursor?.next() else {
                (cursor, term) = (nil, [])
                filters.removeFirst()
                continue
            }
            rows += 1
            view.plan.rows += 1
            try view.charge(1)
            try take(posting, view)
        }
        return filters.isEmpty && typeCursor?.head == nil
    }

    private mutating func take(_ posting: DerivedPosting, _ view: SearchView) throws {
        if posting.term != term {
            (term, termCount) = (posting.term, termCount + 1)
            rejectedRows = filters[filters.startIndex].accepts?(term) == false ? 0 : nil
        }
        guard let rejected = rejectedRows else { return positions.append(posting.position) }
        rejectedRows = rejected + 1
        if rejected == Self.rejectedRowsMax {
            try view.chargeSeek()
            cursor?.skipTerm()
        }
    }

    /// The terms that pass the filters, if so many seeks find them all. Some may have no postings.
    func fewTerms(_ view: SearchView, seeksMax: Int) throws -> [Bytes]? {
        guard max(termCount, all.count) <= seeksMax else { return nil }
        var (terms, seeks) = (Set<Bytes>(), 0)
        for filter in all {
            if let term = filter.onlyTerm {
                seeks += 1
                if filter.matches(term) { terms.insert(term) }
                continue
            }
            var cursor = try view.reader.terms(in: filter.range, descending: false)
            while true {
                seeks += 1
                guard seeks <= seeksMax else { return nil }
                view.plan.seeks += 1
                guard let term = try cursor.next() else { break }
                if filter.matches(term) { terms.insert(term) }
            }
        }
        return Array(terms)
    }
}

extension [VersionPosition] {
    /// The first position that is not below a target. They must be in ascending order.
    func first(notBelow target: VersionPosition) -> VersionPosition? {
        var (low, high) = (0, count)
        while low < high {
            let middle = (low + high) / 2
            if self[middle] < target { low = middle + 1 } else { high = middle }
        }
        return low < count ? self[low] : nil
    }
}
