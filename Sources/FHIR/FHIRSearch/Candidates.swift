import Primitives
import RecordModel
import RecordStore

/// The positions that may match a search, in order and each once. `SearchView+Find` describes the method.
struct Candidates {
    private let view: SearchView
    private let type: String
    private let descending: Bool
    private let streams: Bool
    /// The positions that have not been returned yet.
    private var window: Range<VersionPosition>
    private var probes: [Probe]
    /// All remaining candidates, the next one last, once a probe has ended.
    private var gathered: [VersionPosition]?
    /// The next posting of each term that is streamed.
    private var heads: [(position: VersionPosition, cursor: PostingCursor)]?
    /// Candidates to stream before the probes continue.
    private var credit = 0

    /// - Parameter filters: of each criterion that the index can answer.
    init(
        _ view: SearchView, type: String, filters: [[TermFilter]],
        in window: Range<VersionPosition>, descending: Bool,
        streams: Bool
    ) throws {
        self.view = view
        self.type = type
        self.window = window
        self.descending = descending
        self.streams = streams
        probes = filters.map { Probe(all: $0, filters: $0[...]) }
        if !streams {
            let all = try view.reader.postings(
                of: Term.all(of: type), in: window, descending: false)
            probes.append(
                Probe(all: [], filters: [TermFilter.exact(Term.all(of: type))], cursor: all))
        }
    }

    mutating func next() throws -> VersionPosition? {
        while gathered == nil, !probes.isEmpty, credit == 0 || !streams { try probe() }
        if gathered != nil { return gathered?.popLast() }
        guard streams else {
            throw SearchError.tooCostly(
                "more than \(view.limits.candidatesMax) resources are candidates")
        }
        credit -= 1
        var heads = try heads ?? openStream()
        defer { self.heads = heads }
        let positions = heads.map(\.position)
        guard let next = descending ? positions.max() : positions.min() else { return nil }
        heads = try heads.compactMap { head in
            head.position == next ? try head.cursor.next().map { ($0.position, head.cursor) } : head
        }
        window = window.beyond(next, descending: descending)
        return next
    }

    private mutating func probe() throws {
        for number in probes.indices where try probes[number].advance(view) {
            let positions = Set(probes[number].positions.filter(window.contains))
            gathered = descending ? positions.sorted() : positions.sorted(by: >)
            return
        }
        if heads == nil, streams { heads = try openStream() }
        probes.removeAll { $0.rows > view.limits.candidatesMax }
        // As much work as one probe has just done.
        credit = max(1, view.limits.probeRows / SearchLimits.entryWork)
    }

    /// Streams the parameter with few terms whose postings are sparsest, or else the whole type.
    private func openStream() throws -> [(position: VersionPosition, cursor: PostingCursor)] {
        var terms = [Term.all(of: type)]
        for probe in probes.sorted(by: { $0.spread > $1.spread }) {
            guard let few = try view.distinctTerms(probe.all) else { continue }
            terms = few
            break
        }
        return try terms.compactMap { term in
            let cursor = try view.reader.postings(of: term, in: window, descending: descending)
            return try cursor.next().map { ($0.position, cursor) }
        }
    }

    /// Gathers the postings of one criterion, some at a time.
    private struct Probe {
        let all: [TermFilter]
        var filters: ArraySlice<TermFilter>
        var cursor: PostingCursor?
        var positions: [VersionPosition] = []
        var rows = 0

        /// The revisions that the postings so far span.
        var spread: Int64 {
            (positions.max()?.revision.rawValue ?? 0) - (positions.min()?.revision.rawValue ?? 0)
        }

        /// - Returns: true once all postings have been gathered.
        mutating func advance(_ view: SearchView) throws -> Bool {
            for _ in 0..<view.limits.probeRows {
                guard let filter = filters.first else { return true }
                if cursor == nil { try view.charge(SearchLimits.entryWork) }
                let open = try cursor ?? view.reader.postings(in: filter.range)
                guard let posting = try open.next() else {
                    cursor = nil
                    filters.removeFirst()
                    continue
                }
                cursor = open
                rows += 1
                try view.charge(1)
                if filter.accepts?(posting.term) != false { positions.append(posting.position) }
            }
            return filters.isEmpty
        }
    }
}
