import Primitives
import RecordModel
import RecordStore

/// A resource that matches. It has been read only if its index entry did not settle the matter.
package struct Hit {
    package var position: VersionPosition
    package var key: Bytes
    package var name: String { String(decoding: key, as: UTF8.self) }
    var entry: DerivedEntry?
    var loaded: Resource?
    /// `loaded` has passed the view's screen.
    var isScreened = false
    /// `entry` may have terms of hidden elements.
    var isRedacted = false

    init(_ resource: Resource, in view: SearchView) {
        (position, key, loaded) = (resource.position, resource.record.key, view.retained(resource))
    }

    init(_ entry: DerivedEntry, at position: VersionPosition) {
        (self.position, key, self.entry) = (position, entry.key, entry)
    }

    /// An entry takes kilobytes, which is too much to keep for each match that an offset skips.
    var withoutEntry: Hit {
        var hit = self
        hit.entry = nil
        return hit
    }

    /// With the view's redactions.
    package func resource(in view: SearchView, form: Resource.Form = .tree) throws -> Resource {
        let stored = try stored(in: view, form: form)
        if isScreened, loaded != nil { return stored }
        guard let shown = try view.screened(stored, isLatest: entry != nil || view.isCurrent) else {
            // A search returns no hit that is withheld, unless its index entry lacks a label.
            throw SearchError(
                .damaged,
                "The search index disagrees with the record policy about a match. POST $reindex repairs it"
            )
        }
        return shown
    }

    func stored(in view: SearchView, form: Resource.Form = .tree) throws -> Resource {
        guard let resource = try loaded ?? view.storedResource(key, isCandidate: true, form: form),
            resource.position == position
        else {
            // Every replica has the same index, so reporting this as corruption would only make them all rebuild.
            throw SearchError(
                .damaged,
                "The search index names revision \(position.revision), which is not a resource. POST $reindex repairs it"
            )
        }
        return resource
    }
}

package struct Found {
    package var hits: [Hit] = []
    /// The last position that was examined, if the work limit stopped the search there.
    package var stoppedAt: VersionPosition?
}

/// The criteria on one type, with those of the view's confinement.
struct Selection {
    var type: String
    var criteria: [Criterion]
    var confining: [Criterion]
    var window: Range<VersionPosition>
    /// False selects only among the resources that the index lacks.
    var readsIndex = true
    /// The positions that resources of other partitions may have; nil leaves those out.
    var foreignWindow: Range<VersionPosition>?
    /// The candidates of the other partitions, if they have been fetched.
    var foreign: [Hit]?
    /// The candidates among the resources that the index lacks; nil for all of them.
    var unindexed: [Hit]?

    var keys: Set<Bytes>? { criteria.compactMap(\.keys).min { $0.count < $1.count } }
}

/// Finds the resources of one type in the order of their positions, which is the order in which they were written.
///
/// No statistics are kept. The parameters' index ranges are read in turn, and the first that ends supplies the
/// candidates, so the cost follows the most selective parameter. While all are long, candidates are also streamed in
/// order from the intersection of the parameters with few terms, which fills a page
/// quickly exactly when matches are common. The order is the same either way.
///
/// A candidate's entry is a random read, while index rows are sequential. So each candidate that fails pays for more rows
/// of the other parameters, which rule out later candidates without their entries.
extension SearchView {
    /// - Parameters:
    ///   - after: continue beyond this position.
    ///   - workMax: stop when the view's work reaches it; nil for the limit of the request.
    package func find(
        _ type: String, _ criteria: [Criterion], after: VersionPosition? = nil,
        descending: Bool = false, limit: Int,
        workMax: Int? = nil
    ) throws -> Found {
        var found = Found()
        found.stoppedAt = try visit(
            type, criteria, after: after, descending: descending, workMax: workMax
        ) { hit in
            found.hits.append(found.hits.count < limits.innerMatchesMax ? hit : hit.withoutEntry)
            return found.hits.count < limit
        }
        return found
    }

    /// Whether the caller can see no resource of a type in a window. It needs `hasPlainIndex`.
    func hasNone(_ type: String, in window: Range<VersionPosition>) throws -> Bool {
        if hides(type) { return true }
        let others: [Hit] = try unindexedWithoutOutline(prefix: Bytes("\(type)/".utf8))
        if others.contains(where: { window.contains($0.position) }) { return false }
        try chargeSeek()
        let cursor: TermCursor = try reader.postings(
            of: Term.all(of: type), in: window.clamped(to: positions), descending: false)
        return cursor.head == nil
    }

    /// All matches. The search is refused as soon as it is clear that they are too many.
    package func findAll(_ type: String, _ criteria: [Criterion]) throws -> [Hit] {
        var hits: [Hit] = []
        guard let selection = try selection(type, criteria) else { return [] }
        try visitAll(selection, streams: false) { hit in
            hits.append(hit)
            return true
        }
        return hits
    }

    /// As `visit`, but the work limit is an error.
    func visitAll(_ selection: Selection, streams: Bool = true, _ body: (Hit) throws -> Bool) throws
    {
        guard try visit(selection, streams: streams, body) == nil else {
            throw SearchError.tooCostly("it examines too many resources")
        }
    }

    /// All matches if there are few and they are cheap to find; otherwise nil.
    func findFew(_ type: String, _ criteria: Criterion...) throws -> [Hit]? {
        guard var selection = try selection(type, criteria) else { return [] }
        if selection.keys == nil, selection.foreignWindow != nil {
            guard let foreign = try foreignCandidates(selection, limit: limits.innerMatchesMax)
            else { return nil }
            selection.foreign = foreign
        }
        var (hits, proven): ([Hit], [VersionPosition]) = ([], [])
        var areFew: Bool { hits.count + proven.count <= limits.innerMatchesMax }
        let deferred: (VersionPosition) -> Bool = { position in
            proven.append(position)
            return areFew
        }
        let stoppedAt = try visit(
            selection, workMax: work + limits.workMax / 10, onProvenMatch: deferred
        ) { hit in
            hits.append(hit)
            return areFew
        }
        guard stoppedAt == nil, areFew else { return nil }
        return try (hits + proven.compactMap { try hit(at: $0, []) }).sorted {
            $0.position < $1.position
        }
    }

    private func matches(_ resource: Resource, _ criteria: [Criterion]) throws -> Bool {
        try charge(criteria.count)
        // A negation holds while its lookups have no reply. Such matches would fill the page, and end each run early.
        let unanswered: Int? = partitions?.unanswered
        return try criteria.allSatisfy { try $0.matches(Subject(resource)) }
            && partitions?.unanswered == unanswered
    }

    /// Calls `body` with each match in order, until it returns false.
    ///
    /// - Parameter streams: false refuses a search with more than `candidatesMax` candidates.
    /// - Returns: the last position examined, if the work limit was reached.
    func visit(
        _ type: String, _ criteria: [Criterion], after: VersionPosition? = nil,
        descending: Bool = false,
        streams: Bool = true, workMax: Int? = nil, _ body: (Hit) throws -> Bool
    ) throws -> VersionPosition? {
        guard var selection = try selection(type, criteria) else { return nil }
        if let after {
            selection.window = selection.window.beyond(after, descending: descending)
            selection.foreignWindow = selection.foreignWindow?.beyond(after, descending: descending)
        }
        return try visit(
            selection, descending: descending, streams: streams, workMax: workMax, body)
    }

    /// nil if the type is hidden.
    func selection(_ type: String, _ criteria: [Criterion]) throws -> Selection? {
        var confining: [Criterion] = []
        switch reach(type) {
        case .nothing: return nil
        case .everything: break
        case .matching(let criterion): confining = [criterion]
        }
        let isOwnOnly = traits.isAllLocal || criteria.contains(where: \.isPartitionBound)
        let criteria: [Criterion] = try (confining + criteria.filter { !$0.isPartitionBound }).map {
            var located = try $0.located()
            if let opposite = located.opposite, screen?.mayAlter(opposite.parameter) == true {
                located.opposite = nil
            }
            // The screen can add text, such as a tag.
            if located.hint != nil, let screen,
                located.parameter.map(screen.mayAlter) ?? screen.affects(type)
            {
                located.hint = nil
            }
            if let filters = located.filters { located.table = FilterTable(filters) }
            return located
        }
        let window = criteria.compactMap(\.positions).reduce(allPositions) { $0.clamped(to: $1) }
        return Selection(
            type: type, criteria: criteria, confining: confining, window: window,
            foreignWindow: isOwnOnly ? nil : .first(of: Revision(.min)) ..< .first(of: .none))
    }

    /// - Parameters:
    ///   - isCounting: the caller is shown no match.
    ///   - onProvenMatch: called in place of `body` where the postings prove a match, which saves reading its entry.
    func visit(
        _ selection: Selection, descending: Bool = false, streams: Bool = true, workMax: Int? = nil,
        isCounting: Bool = false, onProvenMatch: ((VersionPosition) -> Bool)? = nil,
        _ body: (Hit) throws -> Bool
    ) throws -> VersionPosition? {
        let (type, criteria, confining, window) = (
            selection.type, selection.criteria, selection.confining, selection.window
        )
        func precedes(_ a: VersionPosition, _ b: VersionPosition) -> Bool {
            descending ? a > b : a < b
        }

        let prefix = Bytes("\(type)/".utf8)
        let keys = selection.keys
        if keys != nil || !isIndexed { plan.note(keys != nil ? "keys" : "unindexed", on: type) }
        if keys == nil { try watch(selection) }
        let foreignWindow = selection.foreignWindow
        func isInWindow(_ position: VersionPosition) -> Bool {
            window.contains(position) || foreignWindow?.contains(position) == true
        }
        var examined =
            try keys?.filter { $0.starts(with: prefix) }.compactMap {
                try hit(key: $0, inOwnPartition: foreignWindow == nil, if: isInWindow)
            } ?? selection.unindexed
            ?? unindexed(prefix: prefix, having: criteria.flatMap(\.clauses))
        if keys == nil, foreignWindow?.isEmpty == false {
            guard
                let foreign = try selection.foreign
                    ?? foreignCandidates(selection, limit: limits.foreignMax)
            else { throw Self.tooManyForeign }
            examined += foreign
        }
        var others = examined.filter { isInWindow($0.position) }.sorted {
            precedes($0.position, $1.position)
        }[...]
        /// Passes the resources that are not in the index, up to a position.
        func passOthers(before position: VersionPosition?) throws -> Bool {
            while let other = others.first, position.map({ precedes(other.position, $0) }) ?? true {
                others.removeFirst()
                let stored = try other.stored(in: self)
                if try shows(stored, isLatest: isCurrent),
                    let resource = try screened(stored, isLatest: isCurrent),
                    try matches(resource, criteria), try !body(other)
                {
                    return false
                }
            }
            return true
        }

        if keys == nil, isIndexed, selection.readsIndex, state == nil || !window.isEmpty {
            let isExact =
                screen?.affects(type) != true
                && criteria.allSatisfy { $0.filters?.allSatisfy(\.isExact) == true }
            var candidates = Candidates(self, selection, descending: descending, streams: streams)
            let exclusion = Exclusion(self, selection, descending: descending)
            // Where a search reads many entries, they often lie close together.
            var (entries, entryCount): (EntryScan?, Int) = (nil, 0)
            while let position = try candidates.next() {
                guard try others.isEmpty || passOthers(before: position) else { return nil }
                if isExact, candidates.passesFilters, let onProvenMatch {
                    guard onProvenMatch(position) else { return nil }
                } else if try exclusion?.contains(position) != true {
                    entryCount += 1
                    if entryCount == 2 + limits.probeRows / 4, !descending {
                        entries = EntryScan(try reader)
                    }
                    if let hit = try hit(at: position, criteria, isCounting: isCounting, entries) {
                        guard try body(hit) else { return nil }
                    } else if work < min(workMax ?? .max, limits.workMax) / 4 {
                        // Rows save disk reads but count as work, so they must not use up the limit.
                        try candidates.noteMiss()
                        try exclusion?.noteMiss(at: position)
                    }
                }
                // The position goes into a page token, so it must not be that of a hidden resource.
                if work > workMax ?? limits.workMax,
                    try confining.isEmpty || hit(at: position, confining) != nil
                {
                    return position
                }
            }
        }
        _ = try passOthers(before: nil)
        return nil
    }

    func hit(
        at position: VersionPosition, _ criteria: [Criterion], isCounting: Bool = false,
        _ entries: EntryScan? = nil
    ) throws -> Hit? {
        try charge(SearchLimits.entryWork)
        plan.entries += 1
        let entry = try entries?.entry(at: position) ?? reader.derivedEntry(at: position)
        var undecided: [Criterion] = []
        for criterion in criteria {
            try charge((criterion.filters?.count ?? 0) * entry.termCount / 256)
            switch criterion.matches(entry) {
            case false?: return nil
            case true?: break
            case nil: undecided.append(criterion)
            }
        }
        var hit = Hit(entry, at: position)
        guard
            try !undecided.isEmpty
                || screen?.mustJudge(entry, criteria, isCounting: isCounting, in: self) == true
        else { return hit }
        let hints: [TextHint] = undecided.compactMap { $0.hint }
        guard try hints.isEmpty || load(&hit, ifItMayHave: hints) else { return nil }
        let stored = try hit.stored(in: self)
        guard let resource = try screened(stored, isLatest: true) else { return nil }
        (hit.loaded, hit.isScreened) = (retained(resource), screen != nil)
        hit.isRedacted = resource !== stored
        return try matches(resource, resource === stored ? undecided : criteria) ? hit : nil
    }
}

extension Range<VersionPosition> {
    /// The part that follows a position in the given direction.
    func beyond(_ position: VersionPosition, descending: Bool) -> Self {
        descending
            ? lowerBound..<Swift.max(lowerBound, Swift.min(upperBound, position))
            : Swift.min(upperBound, Swift.max(lowerBound, position.successor))..<upperBound
    }
}
