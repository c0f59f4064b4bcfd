import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import RecordModel

extension FHIRService {
    /// The criteria of an `If-None-Exist` header or of `request.ifNoneExist`.
    static func criteria(_ text: String) throws(FHIRFailure) -> [QueryItem] {
        var query = text[...]
        // A `?` after a `=` is part of a value, not the end of a `Type?` prefix.
        if let mark = query.prefix(while: { $0 != "=" }).firstIndex(of: "?") {
            query = query[query.index(after: mark)...]
        }
        return try RequestTarget.items(query)
    }

    /// What the criteria of a conditional interaction match. Everything in them must be understood:
    /// a condition ignored would be another condition.
    func matches(_ type: String, criteria: [QueryItem], _ request: FHIRRequest)
        async throws(FHIRFailure) -> Matches
    {
        try access.require(.some(.search, of: type))
        let criteria = criteria.filter { !QueryItem.formatNames.contains($0.name) }
        if criteria.isEmpty {
            throw FHIRFailure(400, .required, "A conditional interaction needs search criteria")
        }
        let identity = Set(criteria + [QueryItem(name: "_type", value: type)])
        var sent: JSONValue?
        if case .json(let resource) = request.body, request.method != .patch { sent = resource }
        let items = Self.restoringPlusSigns(criteria, for: sent)
        if settings.partitioned != nil {
            return try await partitionedMatches(type, items, identity: identity, base: request.base)
        }
        if !settings.caches.isIndexReady, !isConfined(.search, type),
            let clauses = try? clauses(type, items)
        {
            return try await matchesByRecordTerms(type, clauses, identity)
        }
        return try await withView(base: request.base) { view in
            let search = try view.condition(items, on: type)
            let page = try search.page(from: nil, count: 2, bytesMax: .max)
            return Matches(
                record: try Self.onlyMatch(page.matches, isComplete: page.next == nil, type),
                stillAll: WriteGuard(
                    items, of: type, identity, since: view.revision,
                    derived: view.isIndexed ? search.guards : []))
        }
    }

    static func onlyMatch(_ matches: [Resource], isComplete: Bool, _ type: String)
        throws(FHIRFailure) -> Record?
    {
        if matches.count > 1 { throw multipleMatches(type) }
        guard isComplete else {
            throw FHIRFailure(
                400, .tooCostly,
                "The criteria need too many resources to be examined. Add a parameter that few match"
            )
        }
        return matches.first?.record
    }

    /// An unescaped `+` in criteria decodes to a space, and would never match the resource that it was taken from, so
    /// every repetition would create another. It is restored where the resource has the value in that form only.
    private static func restoringPlusSigns(_ criteria: [QueryItem], for resource: JSONValue?)
        -> [QueryItem]
    {
        guard criteria.contains(where: { $0.value.contains(" ") }),
            let text = resource?.serialized()
        else { return criteria }
        return criteria.map { item in
            let tail = item.value.split(separator: "|").last ?? ""
            guard !text.contains(Array(tail.utf8)),
                text.contains(Array(tail.replacing(" ", with: "+").utf8))
            else { return item }
            return QueryItem(name: item.name, value: item.value.replacing(" ", with: "+"))
        }
    }

    private func matchesByRecordTerms(
        _ type: String, _ clauses: [SearchClause], _ identity: Set<QueryItem>
    ) async throws(FHIRFailure) -> Matches {
        var query = RecordQuery(clauses, limit: 2)
        var records: [Record] = []
        var since: Revision?
        let end = searchEnd
        repeat {
            let page = try await self.query(query)
            records += page.records.filter { Self.isMatch($0, type, query) }
            // A write between two pages is news to the guard.
            since = since ?? page.revision
            query.after = page.next
            // Or a record that is written meanwhile could be found twice.
            query.revision = page.revision
        } while records.count < 2 && query.after != nil && ContinuousClock.now < end
            && !Task.isCancelled
        if records.count > 1 { throw Self.multipleMatches(type) }
        // Another may match among those that have not been looked at.
        if query.after != nil {
            throw FHIRFailure(
                503, .tooCostly,
                "The request was not applied: the search for its criteria took longer than "
                    + "\(limits.searchSecondsMax) seconds. Add a parameter that few resources match"
            )
        }
        return Matches(
            record: records.first,
            stillAll: WriteGuard(
                since: since ?? .none, criteria: identity,
                query: QueryGuard(query.clauses, since: since ?? .none)))
    }

    private static func isMatch(_ record: Record, _ type: String, _ query: RecordQuery) -> Bool {
        do {
            return try StoredResource(record)?.satisfies(query) == true
        } catch {
            // A damaged resource matches by its terms, so that it is replaced and not duplicated.
            return ResourceKey(record.key)?.type == type
        }
    }

    static func multipleMatches(_ type: String) -> FHIRFailure {
        FHIRFailure(412, .multipleMatches, "More than one \(type) matches the criteria")
    }
}

extension SearchView {
    func condition(_ items: [QueryItem], on type: String) throws -> Search {
        matchesWholeNames = true
        var search = Search(self, types: [type])
        for item in items where try !search.addFilter(item.name, item.value) {
            throw SearchParameterError.unknown(parameter: item.name)
        }
        return search
    }
}

extension WriteGuard {
    /// - Parameter derived: the search's own guards; none without the index.
    init(
        _ items: [QueryItem], of type: String, _ identity: Set<QueryItem>, since: Revision,
        derived: [DerivedGuard]
    ) {
        self.init(since: since, criteria: identity)
        // A guard on an identifier or id is checked by hash, so a bundle can have thousands.
        let exact = items.compactMap {
            try? SearchClause.parse(type: type, name: $0.name, value: $0.value)
        }.filter { $0.selectivity <= .token }
        if exact.isEmpty, !derived.isEmpty {
            self.derived = derived
        } else {
            query = QueryGuard(
                RecordQuery(exact.isEmpty ? [.all(of: type)] : exact, limit: 1).clauses,
                since: since)
        }
    }
}

extension FHIRRequest {
    /// The criteria of a conditional create: `If-None-Exist`, or search parameters in the URL as some clients send.
    func createCriteria() throws(FHIRFailure) -> [QueryItem]? {
        let inURL = query.filter(\.isCreateCriterion)
        guard let ifNoneExist else { return inURL.isEmpty ? nil : inURL }
        return try FHIRService.criteria(ifNoneExist) + inURL
    }
}

extension QueryItem {
    var isCreateCriterion: Bool {
        !Self.formatNames.contains(name) && !ResultShape.names.contains(name)
            && SearchParameter.isDefinedInR4(name)
    }
}

/// What criteria found: one record, or none.
struct Matches: Sendable {
    var record: Record?
    /// A condition for the write that follows: two requests with the same criteria at the same moment
    /// would otherwise both find nothing, and both create.
    var stillAll: WriteGuard
}
