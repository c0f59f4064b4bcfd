import FHIRCore
import FHIRSchema
import JSON
import Primitives
import RecordModel
import RecordStore

/// A parsed search over one or more types, bound to a view.
package struct Search {
    /// Where a page begins.
    package enum Cursor: Hashable, Sendable {
        case after(VersionPosition)
        /// The matches to skip. It is stable because every page reads the same revision.
        case offset(Int)
    }

    package struct Page: Sendable {
        package var matches: [Resource] = []
        package var included: [Resource] = []
        package var next: Cursor?
    }

    let view: SearchView
    var criteria: [(type: String, criteria: [Criterion])]
    /// The criteria that `$lastn` has replaced by the keys of their latest matches.
    private(set) var selecting: [(type: String, criteria: [Criterion])]?
    private var sort: [SortKey] = []
    private var includes: [Include] = []
    private var parameterCount = 0
    private var valueCount = 0
    private(set) var isPartitionBound = false

    package init(_ view: SearchView, types: [String]) {
        self.view = view
        criteria = types.map { ($0, []) }
    }

    package var types: [String] { criteria.map(\.type) }

    /// Adds a filter, `_filter`, `_sort`, `_include` or `_revinclude`.
    ///
    /// - Returns: false if none of the types knows the parameter.
    package mutating func add(_ name: String, _ value: String) throws -> Bool {
        switch name.prefix(while: { $0 != ":" }) {
        case "_include", "_revinclude":
            for part in value.split(separator: ",", omittingEmptySubsequences: false) {
                includes.append(try view.include(name, String(part)))
            }
            guard includes.count <= view.limits.valuesMax else {
                throw SearchError.tooCostly("it has too many includes")
            }
            return true
        case "_sort" where name == "_sort":
            try addSort(value)
            return true
        case "_filter" where name == "_filter":
            let filter = try FilterExpression(parsing: value)
            try countParameter(times: filter.conjuncts.count, values: filter.comparisons.count)
            for (number, type) in types.enumerated() {
                let parsed = try filter.conjuncts.map { try view.criterion(for: $0, of: type) }
                criteria[number].criteria += parsed
            }
            return true
        default: return try addFilter(name, value)
        }
    }

    /// - Returns: false if none of the types knows the parameter.
    package mutating func addFilter(_ name: String, _ value: String) throws -> Bool {
        let parsed = try types.map { try view.criterion(name, value, of: $0) }
        guard parsed.contains(where: { $0 != nil }) || types.isEmpty else { return false }
        try countParameter(values: SearchValue.split(value, at: ",").count)
        for (number, criterion) in parsed.enumerated() {
            guard let criterion else {
                throw SearchError.invalid(
                    name, "\(types[number]) does not have it; choose the types with _type")
            }
            criteria[number].criteria.append(criterion)
        }
        return true
    }

    private mutating func countParameter(times: Int = 1, values: Int) throws {
        parameterCount += times
        valueCount += values
        guard parameterCount <= view.limits.parametersMax else {
            throw SearchError(
                .tooCostly, "A search may have at most \(view.limits.parametersMax) parameters")
        }
        guard valueCount <= view.limits.totalValuesMax else {
            throw SearchError(
                .tooCostly, "A search may have at most \(view.limits.totalValuesMax) values")
        }
    }

    /// Turns a search of Observations into `$lastn`.
    package mutating func keepLatestObservations(max: Int) throws {
        let keys = try view.latestObservations(criteria[0].criteria, max: max)
        selecting = criteria
        criteria[0].criteria = [.keys(keys)]
        var newest = SortKey("-date")
        newest.closesOpenPeriods = true
        sort.append(newest)
    }

    /// Adds a criterion to each type, and drops the types for which there is none.
    package mutating func restrict(_ criterion: (String) throws -> Criterion?) rethrows {
        criteria = try criteria.compactMap { type, others in
            try criterion(type).map { (type, others + [$0]) }
        }
    }

    /// Adds a criterion to the types for which there is one.
    package mutating func narrow(_ criterion: (String) throws -> Criterion?) rethrows {
        criteria = try criteria.map { type, others in
            (type, others + (try criterion(type).map { [$0] } ?? []))
        }
    }

    private mutating func addSort(_ value: String) throws {
        sort += value.split(separator: ",", omittingEmptySubsequences: false).map(SortKey.init)
        guard sort.count <= view.limits.parametersMax else {
            throw SearchError.tooCostly("it has too many sort keys")
        }
        for key in sort where key.code != "_id" && key.code != "_lastUpdated" {
            for type in types where try view.sortChain(key.code, of: type) == nil {
                guard let parameter = try view.parameter(key.code, of: type),
                    parameter.kind != .composite,
                    parameter.kind != .special
                else {
                    throw SearchError.invalid("_sort", "\(type) cannot be sorted by '\(key.code)'")
                }
                try view.requireIndex(of: parameter)
            }
        }
    }

    /// - Parameter types: counts only these; nil for all.
    package func count(of types: [String]? = nil, estimating: Bool = false) throws -> Int {
        try criteria.filter { types?.contains($0.type) != false }.reduce(0) { sum, one in
            guard estimating else { return try sum + view.count(one.type, one.criteria) }
            let share = min(view.limits.estimateWorkMax, view.limits.workMax / criteria.count)
            return try sum + view.estimate(one.type, one.criteria, within: share)
        }
    }

    /// Reads the matches, type by type, until `body` returns false.
    package func forEachMatch(_ body: (Resource) throws -> Bool) throws {
        for (type, criteria) in criteria {
            for hit in try view.find(type, criteria, limit: .max).hits {
                guard try body(hit.resource(in: view)) else { return }
            }
        }
    }

    /// The order of positions is the order of `_lastUpdated`.
    package var isByPosition: Bool {
        sort.isEmpty
            || sort.count == 1 && sort[0].code == "_lastUpdated"
                && (view.traits.hasOrderedRevisions || isPartitionBound)
    }

    /// Leaves out the matches in other partitions.
    package mutating func keepToOwnPartition() {
        narrow { _ in .inOwnPartition }
        isPartitionBound = true
    }

    /// The partitions that may have matches.
    package func partitions() throws -> Set<Int> {
        Set(
            try criteria.compactMap { try view.selection($0.type, $0.criteria) }.flatMap(
                view.holders(of:)))
    }

    /// For each of a partition's matches, bytes that order it among those of the other partitions.
    package func order(of matches: [Resource], in partition: Int) throws -> [Bytes] {
        let ranking =
            isByPosition ? nil : try Ranking(view, of: criteria, by: sort, after: nil, limit: 0)
        let descending = isByPosition && sort.first?.descending == true
        return try matches.map {
            (try ranking?.order(of: $0) ?? [])
                + $0.version.position(from: partition).bytes(descending: descending)
        }
    }

    package func included(for matches: [Resource]) throws -> [Resource] {
        try view.included(for: matches, includes)
    }

    /// A page ends early at `bytesMax` stored bytes, and when the work limit is reached.
    package func page(from cursor: Cursor?, count: Int, bytesMax: Int) throws -> Page {
        var (after, offset): (VersionPosition?, Int) = (nil, 0)
        if case .after(let position) = cursor { after = position }
        if case .offset(let start) = cursor { offset = start }
        guard offset <= view.limits.offsetMax else {
            throw SearchError(
                .tooCostly,
                "_offset may be at most \(view.limits.offsetMax). Follow the next links instead")
        }
        let limit = offset + count + 1
        var found: Found
        if !isByPosition {
            found = Found(hits: try firstSorted(limit, after: after))
        } else if view.state?.ordersByTime == true, !sort.isEmpty || !isPartitionBound,
            let own = view.partitions?.own
        {
            found = try firstByTime(
                limit, after: after, descending: sort.first?.descending == true, in: own)
        } else {
            found = try first(limit, after: after)
        }
        found.hits.removeFirst(min(offset, found.hits.count))
        if after == nil, !isPartitionBound, found.hits.isEmpty, found.stoppedAt != nil {
            throw SearchError.tooCostly(
                "nothing \(offset > 0 ? "beyond _offset " : "")matched among the resources that one request may examine"
            )
        }

        var page = Page()
        var bytes = 0
        for hit in found.hits.prefix(count) where bytes < bytesMax {
            page.matches.append(try hit.resource(in: view, form: view.resultForm))
            bytes += page.matches[page.matches.count - 1].record.value.count
        }
        if page.matches.count < found.hits.count, let last = page.matches.last {
            page.next = .after(last.position)
        } else {
            page.next = found.stoppedAt.map(Cursor.after)
        }
        page.included = try view.included(for: page.matches, includes)
        return page
    }

    private func firstSorted(_ limit: Int, after: VersionPosition?) throws -> [Hit] {
        // Positions would put the other partitions' matches first among ties.
        let ties =
            view.state?.ordersByTime == true && !isPartitionBound ? [SortKey("_lastUpdated")] : []
        let ranking = try Ranking(
            view, of: criteria, by: sort + ties, after: after.map(anchor(at:)), limit: limit)
        for (type, criteria) in criteria { try view.rank(type, criteria, into: ranking) }
        return ranking.hits
    }

    /// A page token names the last match by its position, so that no sort value appears in a URL.
    func anchor(at position: VersionPosition) throws -> Hit {
        let only = Criterion.within(position..<position.successor)
        for (type, criteria) in criteria {
            // Without the index, only keys make a large type searchable.
            let keyed = criteria.filter { $0.keys != nil }
            if let hit = try view.find(type, [only, .inOwnPartition] + keyed, limit: 1).hits.first {
                return hit
            }
        }
        throw SearchError(
            .expired,
            "The last match of the previous page is no longer available: repeat the search")
    }

    func first(_ limit: Int, after: VersionPosition?) throws -> Found {
        let descending = sort.first?.descending ?? false
        func precedes(_ a: VersionPosition, _ b: VersionPosition) -> Bool {
            descending ? a > b : a < b
        }
        var merged = Found()
        // A page reports the holds and the damage that its search meets, also beyond its last match.
        let narrows: Bool = criteria.count > 1 && view.hasPlainIndex && view.holdReads == nil
        // A linked type may need a walk of a whole record, which the other types' matches can rule out.
        let ordered: [(type: String, criteria: [Criterion])] =
            narrows
            ? criteria.filter { !RecordTypes.isLinked($0.type) }
                + criteria.filter { RecordTypes.isLinked($0.type) } : criteria
        for (number, (type, own)) in ordered.enumerated() {
            var criteria: [Criterion] = own
            if narrows, merged.hits.count == limit, let last = merged.hits.last {
                var window: Range<VersionPosition> = view.allPositions.beyond(
                    last.position, descending: !descending)
                if let after { window = window.beyond(after, descending: descending) }
                if own.allSatisfy({ $0.keys == nil }), try view.hasNone(type, in: window) {
                    continue
                }
                criteria.append(.within(window))
            }
            // Each type gets its share of the work, so that all of them make progress.
            let share = max(0, view.limits.workMax - view.work) / (self.criteria.count - number)
            let found = try view.find(
                type, criteria, after: after, descending: descending, limit: limit,
                workMax: view.work + share)
            merged.hits = Array(
                (merged.hits + found.hits).sorted { precedes($0.position, $1.position) }.prefix(
                    limit))
            merged.stoppedAt = [merged.stoppedAt, found.stoppedAt].compactMap(\.self).min(
                by: precedes)
        }
        if let end = merged.stoppedAt { merged.hits.removeAll { precedes(end, $0.position) } }
        return merged
    }

    /// Conditions under which a write since the view's revision may have changed the result.
    package var guards: [DerivedGuard] {
        criteria.map { type, criteria in
            DerivedGuard(
                keyPrefix: Bytes("\(type)/".utf8),
                clauses: criteria.compactMap { $0.filters?.map(\.range) },
                since: view.revision)
        } + view.dependencies
    }

    /// Whether a resource that is not stored would match the filters.
    package func wouldMatch(_ resource: Resource) throws -> Bool {
        try criteria.first { $0.type == resource.key.type }?.criteria.allSatisfy {
            try $0.matches(Subject(resource))
        } ?? false
    }
}
