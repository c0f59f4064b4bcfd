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
    /// Of the criteria with few terms, or else of the whole type.
    private var stream: Intersection?
    private let criterionCount: Int
    private var streamsAllCriteria = false
    /// The last candidate is known to pass a filter of every criterion.
    private(set) var passesFilters = false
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
        let window = window.clamped(to: view.positions)
        self.window = window
        self.descending = descending
        self.streams = streams
        criterionCount = filters.count
        probes = filters.map { Probe(all: $0, filters: $0[...]) }
        if !streams {
            let all = try view.reader.postings(
                of: Term.all(of: type), in: window, descending: false)
            probes.append(Probe(all: [], filters: [], wholeType: all))
        }
    }

    /// Whether the remaining candidates are in memory.
    var isGathered: Bool { gathered != nil }

    mutating func next() throws -> VersionPosition? {
        while gathered == nil, !probes.isEmpty, credit == 0 || !streams { try probe() }
        if gathered != nil { return gathered?.popLast() }
        guard streams else {
            throw SearchError.tooCostly(
                "more than \(view.limits.candidatesMax) resources are candidates")
        }
        credit -= 1
        if stream == nil { try openStream() }
        guard let next = try stream?.next() else { return nil }
        passesFilters = next.isMatch && streamsAllCriteria
        if !probes.isEmpty { window = window.beyond(next.position, descending: descending) }
        return next.position
    }

    private mutating func probe() throws {
        for number in probes.indices where try probes[number].advance(view) {
            let positions = Set(probes[number].positions.filter(window.contains))
            gathered = descending ? positions.sorted() : positions.sorted(by: >)
            passesFilters = criterionCount == 1 && number == 0 && streams
            view.plan.note("lookup", on: type)
            return
        }
        if stream == nil, streams { try openStream() }
        probes.removeAll { $0.rows > view.limits.candidatesMax }
        // As much work as one probe has just done.
        credit = max(1, view.limits.probeRows / SearchLimits.entryWork)
    }

    /// The criteria that it streams need no more probing.
    private mutating func openStream() throws {
        var (lists, others): ([[Bytes]], [Probe]) = ([], [])
        for probe in probes.sorted(by: { $0.spread > $1.spread }) {
            if let few = try view.distinctTerms(probe.all) {
                lists.append(few)
            } else {
                others.append(probe)
            }
        }
        probes = others
        streamsAllCriteria = others.isEmpty
        view.plan.note(
            lists.isEmpty ? "scan" : lists.count == 1 ? "stream" : "intersection", on: type)
        stream = try Intersection(
            view, of: lists.isEmpty ? [[Term.all(of: type)]] : lists, in: window,
            descending: descending)
    }

    /// Gathers the postings of one criterion, some at a time.
    private struct Probe {
        let all: [TermFilter]
        var filters: ArraySlice<TermFilter>
        /// Read in place of filters.
        var wholeType: TermCursor?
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
                if let position = try wholeType?.next() {
                    rows += 1
                    try view.charge(steps: 1)
                    positions.append(position)
                    continue
                }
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
                view.plan.rows += 1
                try view.charge(1)
                if filter.accepts?(posting.term) != false { positions.append(posting.position) }
            }
            return filters.isEmpty && wholeType?.head == nil
        }
    }
}
