import Primitives
import RecordModel
import RecordStore

/// The positions that may match a search, in order and each once. `SearchView+Find` describes the method.
struct Candidates {
    /// The rows that one probe reads before the next has its turn.
    private static let turnRows = 16
    /// The entries of so few candidates cost less than the seeks of another parameter.
    private static let fewCandidates = 2
    /// Failed candidates before the gathered ones are narrowed.
    private static let missesMin = 4
    /// A criterion is streamed if so many seeks find all its terms.
    static let streamSeeksMax = 32

    private let view: SearchView
    private let type: String
    private let descending: Bool
    private let streams: Bool
    /// The positions that have not been returned yet.
    private var window: Range<VersionPosition>
    private var probes: [Probe]
    /// Those that are streamed, or have too many rows to gather.
    private var suspended: [Probe] = []
    /// All remaining candidates, the next one last, once a probe has ended.
    private var gathered: [VersionPosition]?
    /// Of the criteria with few terms, or else of the whole type.
    private var stream: Intersection?
    /// Of the other criteria with few terms, if many candidates were gathered.
    private var sieve: Intersection?
    private var misses = 0
    private let criterionCount: Int
    /// Inexact filters stand in for those of some criteria.
    private let isJoined: Bool
    private var streamsAllCriteria = false
    /// The last candidate is known to pass a filter of every criterion.
    private(set) var passesFilters = false
    /// Candidates to stream before the probes continue.
    private var credit = 0

    init(_ view: SearchView, _ selection: Selection, descending: Bool, streams: Bool) {
        self.view = view
        let (type, window) = (selection.type, selection.window.clamped(to: view.positions))
        (self.type, self.window) = (type, window)
        self.descending = descending
        self.streams = streams
        var lists: [[TermFilter]] = []
        for criterion in selection.criteria {
            if let filters = criterion.filters { lists += [filters] + criterion.implied }
        }
        criterionCount = lists.count
        if type == "Patient", let paired = NamePairs.joining(lists) {
            lists = paired
            view.plan.note("name-pairs", on: type)
        }
        while let joined = JoinedBounds.joining(lists, of: type) {
            lists = joined
        }
        isJoined = lists.count < criterionCount
        if lists.count > 1, let rare = lists.firstIndex(where: { $0.first?.isLikelyRare == true }) {
            lists.insert(lists.remove(at: rare), at: 0)
        }
        probes = lists.map { Probe($0) }
        if !streams { probes.append(Probe([], wholeType: (type, window))) }
    }

    /// Whether the remaining candidates are in memory.
    var isGathered: Bool { gathered != nil }

    mutating func next() throws -> VersionPosition? {
        while gathered == nil, !probes.isEmpty, credit <= 0 || !streams { try probe() }
        if gathered != nil { return try nextGathered() }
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

    /// The last candidate's entry was read in vain.
    mutating func noteMiss() throws {
        guard !passesFilters else { return }
        guard let remaining = gathered?.count else {
            credit -= SearchLimits.rowsPerEntry / SearchLimits.entryWork - 1
            return
        }
        misses += 1
        guard misses >= Self.missesMin, remaining > Self.fewCandidates else { return }
        if misses == Self.missesMin, remaining > view.limits.probeRows {
            let lists = try suspendProbes(
                withTermsUpTo: min(256, Self.streamSeeksMax + remaining / 64))
            if !lists.isEmpty {
                sieve = try Intersection(view, of: lists, in: window, descending: descending)
                view.plan.note("intersection", on: type)
            }
        }
        let rowsMax = min(remaining * SearchLimits.rowsPerEntry, view.limits.candidatesMax)
        probes.removeAll { $0.rows >= rowsMax }
        try advanceProbes(by: min(view.limits.probeRows, rowsMax))
    }

    /// After a long run of positions that the sieve rejects it returns one anyway, so that its caller can stop at the
    /// work limit.
    private mutating func nextGathered() throws -> VersionPosition? {
        let end = view.work + 4 * view.limits.probeRows
        while let position = gathered?.popLast() {
            if try view.work > end || sieve?.contains(position) != false { return position }
        }
        return nil
    }

    /// Each probe that ends supplies the candidates, or narrows them.
    private mutating func advanceProbes(by rows: Int) throws {
        var number = 0
        while number < probes.count, gathered?.count ?? .max > Self.fewCandidates {
            guard try probes[number].advance(view, by: rows) else {
                number += 1
                continue
            }
            let positions = probes.remove(at: number).positions(in: window)
            gathered =
                gathered?.filter { positions.first(notBelow: $0) == $0 }
                ?? (descending ? positions : positions.reversed())
        }
    }

    private mutating func probe() throws {
        let turn = min(Self.turnRows, view.limits.probeRows)
        for _ in 0..<view.limits.probeRows / turn where gathered == nil {
            try advanceProbes(by: turn)
        }
        if gathered != nil {
            passesFilters = criterionCount == 1 && streams
            probes = (probes + suspended).filter { $0.wholeType == nil }
            return view.plan.note("lookup", on: type)
        }
        if stream == nil, streams { try openStream() }
        let rowsMax = view.limits.candidatesMax
        // Without their positions: only a sieve can use them now.
        suspended += probes.filter { $0.rows > rowsMax }.map(\.emptied)
        probes.removeAll { $0.rows > rowsMax }
        // As much work as one probe has just done.
        credit = max(1, view.limits.probeRows / SearchLimits.entryWork)
    }

    /// - Returns: the terms of each criterion that has few, the sparsest first.
    private mutating func suspendProbes(withTermsUpTo seeksMax: Int) throws -> [[Bytes]] {
        var (lists, others): ([[Bytes]], [Probe]) = ([], [])
        for probe in probes.sorted(by: { $0.spread > $1.spread }) {
            if let few = try probe.fewTerms(view, seeksMax: seeksMax) {
                lists.append(few)
                suspended.append(probe)
            } else {
                others.append(probe)
            }
        }
        probes = others
        return lists
    }

    /// The criteria that it streams need no more probing.
    private mutating func openStream() throws {
        let lists = try suspendProbes(withTermsUpTo: Self.streamSeeksMax)
        streamsAllCriteria = probes.isEmpty && !isJoined
        view.plan.note(
            lists.isEmpty ? "scan" : lists.count == 1 ? "stream" : "intersection", on: type)
        stream = try Intersection(
            view, of: lists.isEmpty ? [[Term.all(of: type)]] : lists, in: window,
            descending: descending)
    }
}

extension TermFilter {
    private static let contactIDs: [Bytes] = [
        "identifier", "address-postalcode", "telecom", "phone", "email",
    ].compactMap { Parameter.standard($0, of: "Patient")?.id }

    /// A guess, which only decides the order of the probes: one that ends with few candidates saves the others' seeks.
    fileprivate var isLikelyRare: Bool {
        let term = range.lower
        return term.count > 2
            && (term[2] == Term.Tag.reference.rawValue
                || Self.contactIDs.contains { term.starts(with: $0) })
    }
}
