import FHIRSchema
import Primitives
import RecordModel
import RecordStore

extension SearchView {
    /// Adds a type's matches to the ranking: at least those that come first.
    ///
    /// Two plans take turns at equal cost. One lists the candidates, in order to sort them all, and ends first when
    /// matches are rare. The other walks the first sort key's index, and ends first when they are common.
    func rank(_ type: String, _ criteria: [Criterion], into ranking: Ranking) throws {
        guard let selection = try selection(type, criteria) else { return }
        guard isIndexed, selection.keys == nil,
            let parameter = try parameter(ranking.keys[0].code, of: type), sortsByTerms(parameter)
        else {
            try visitAll(selection, streams: false) { hit in
                try ranking.add(hit)
                return true
            }
            return plan.note("sort", on: type)
        }
        var others = selection
        others.readsIndex = false
        try visitAll(others) { hit in
            try ranking.add(hit)
            return true
        }

        var candidates = Candidates(self, selection, descending: false, streams: true)
        var walk = SortedWalk(self, selection, parameter, ranking)
        var walkWork: Int = 0
        func walkEnds(within units: Int) throws -> Bool {
            let start: Int = work
            defer { walkWork += work - start }
            while work < start + units {
                if try walk.step() {
                    plan.note("index-order", on: type)
                    return true
                }
            }
            return false
        }
        listing: while true {
            let began = work
            while !prefersIndexOrder, work - began < limits.probeRows || candidates.isGathered,
                walk.listed.count * SearchLimits.entryWork <= limits.workMax
            {
                guard let position = try candidates.next() else { break listing }
                walk.listed.append(position)
            }
            if try walkEnds(within: max(limits.probeRows, work - began)) { return }
        }
        walk.isListComplete = true
        // The walk goes on alone while its pace promises to fill the page for less than the list's entries cost.
        let listWork: Int = min(walk.listed.count * SearchLimits.entryWork, limits.workMax / 4)
        while walkWork < listWork * min(walk.passed.count, ranking.limit) / ranking.limit {
            if try walkEnds(within: limits.probeRows) { return }
        }
        // The end of the list is in sight, so the walk gets only a fifth of the work.
        var began = work
        for position in walk.listed where !ranking.contains(position) {
            if let hit = try hit(at: position, selection.criteria) { try ranking.add(hit) }
            guard work - began >= 4 * limits.probeRows else { continue }
            if try walkEnds(within: limits.probeRows) { return }
            began = work
        }
        plan.note("sort", on: type)
    }
}

/// Visits the indexed resources of a type in the order of the first sort key, until no later one can be on the page.
private struct SortedWalk {
    private let view: SearchView
    private let selection: Selection
    private let parameter: Parameter
    private let ranking: Ranking
    private var required: [[TermFilter]] { ranking.dateFilters[selection.type] ?? [] }
    private var terms: SortedTerms?
    /// The unread terms with the current value. All open periods tie in a descending sort, so they can be many.
    private var tied: [Bytes] = []
    private var window: Range<VersionPosition>
    /// Whether positions alone break the current tie.
    private var isOrdered = false
    private var postings: TermCursor?
    /// The matches that the walk has reached, whichever plan ranked them.
    private(set) var passed: Set<VersionPosition> = []
    private var passedInTerm = 0
    /// The candidates that the other plan has found so far, in ascending order.
    var listed: [VersionPosition] = []
    var isListComplete = false

    init(_ view: SearchView, _ selection: Selection, _ parameter: Parameter, _ ranking: Ranking) {
        self.view = view
        self.selection = selection
        self.parameter = parameter
        self.ranking = ranking
        window = selection.window
    }

    /// - Returns: true once the ranking has all that this type contributes.
    mutating func step() throws -> Bool {
        if !isOrdered || passedInTerm < ranking.limit, let position = try postings?.next() {
            try view.charge(steps: 1)
            if try rank(position), !ranking.redacted.contains(position),
                passed.insert(position).inserted
            {
                passedInTerm += 1
            }
            return false
        }
        (postings, passedInTerm) = (nil, 0)
        if let term = tied.popLast() {
            try view.chargeSeek()
            postings = try view.reader.postings(
                of: term, in: window.clamped(to: view.positions), descending: false)
            return false
        }
        if passed.count >= ranking.limit { return true }
        let anchor = ranking.anchor
        if terms == nil, anchor == nil || anchor?.values[0] != nil {
            terms = try SortedTerms(
                view, parameter, ranking.keys[0], from: anchor?.values[0], required: required)
        }
        switch try terms?.next() ?? .end {
        case .pending: return false
        case .group(let found, let value, let isCut):
            (tied, isOrdered) = (found, ranking.keys.count == 1 && !isCut)
            window = isOrdered ? remainingWindow(of: value) : selection.window
            return false
        case .end:
            if required.isEmpty { try addResourcesWithoutValue() }
            if required.count > 1 { try addResourcesWithSeveralValues() }
            return true
        }
    }

    /// An invalid resource can meet each bound with another value. It then has no sort value, and the walk passes it by.
    private func addResourcesWithSeveralValues() throws {
        try view.chargeSeek()
        let marked = try view.reader.postings(
            of: Term.make(parameter.id, .repeated),
            in: selection.window.clamped(to: view.positions), descending: false)
        while let position = try marked.next() {
            try view.charge(steps: 1)
            _ = try rank(position)
        }
    }

    /// - Returns: whether it is a match that no earlier page has shown.
    private func rank(_ position: VersionPosition) throws -> Bool {
        if ranking.contains(position) { return true }
        guard mayMatch(position), let hit = try view.hit(at: position, selection.criteria) else {
            return false
        }
        return try ranking.add(hit)
    }

    /// Saves reading the entries of the positions that the list has passed over.
    private func mayMatch(_ position: VersionPosition) -> Bool {
        listed.first(notBelow: position).map { $0 == position } ?? !isListComplete
    }

    /// Leaves out the ties that earlier pages have shown.
    private func remainingWindow(of value: Bytes?) -> Range<VersionPosition> {
        guard let anchor = ranking.anchor, anchor.values[0] == value else {
            return selection.window
        }
        return selection.window.beyond(anchor.hit.position, descending: false)
    }

    /// The ranking has all matches with a value by now, so it accepts only the others.
    private func addResourcesWithoutValue() throws {
        var (rest, missing) = (selection, ranking.limit - passed.count)
        if ranking.keys.count == 1 { rest.window = remainingWindow(of: nil) }
        try view.visitAll(rest) { hit in
            if try ranking.add(hit) { missing -= 1 }
            return missing > 0 || ranking.keys.count > 1
        }
    }
}
