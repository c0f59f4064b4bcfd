import FHIRCore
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
    func matches(
        _ type: String, criteria: [QueryItem]
    ) async throws(FHIRFailure) -> Matches {
        if criteria.isEmpty {
            throw FHIRFailure(400, .required, "A conditional interaction needs search criteria")
        }
        let clauses = try clauses(type, criteria)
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
                "Not done: to look through what may match took longer than "
                    + "\(limits.searchSecondsMax) seconds. Add a parameter that few resources match"
            )
        }
        return Matches(
            record: records.first, stillAll: QueryGuard(query.clauses, since: since ?? .none))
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

/// What criteria found: one record, or none.
struct Matches: Sendable {
    var record: Record?
    /// A condition for the write that follows: two requests with the same criteria at the same moment
    /// would otherwise both find nothing, and both create.
    var stillAll: QueryGuard
}

extension RecordQuery {
    /// The most selective clause first: it drives the search.
    init(_ clauses: [SearchClause], limit: Int, after: QueryPosition? = nil) {
        let ordered = clauses.enumerated().sorted {
            ($0.element.selectivity, $0.offset) < ($1.element.selectivity, $1.offset)
        }
        self.init(
            clauses: ordered.map { clause in
                Clause(anyOf: clause.element.alternatives.map(TermMatch.init))
            }, limit: limit, after: after)
    }
}

extension TermMatch {
    init(_ match: SearchTermMatch) {
        let values: Values =
            switch match.values {
            case .exact(let value): .exact(value)
            case .prefix(let prefix): .prefix(prefix)
            case .range(let from, let to): .range(from: from, to: to)
            }
        self.init(name: match.name, values: values)
    }
}
