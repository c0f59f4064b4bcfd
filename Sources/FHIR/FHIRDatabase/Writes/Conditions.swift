import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Finds the resource that the criteria of a conditional interaction or reference name.
package struct Conditions: Sendable {
    package let db: Database
    package let base: String

    package init(_ db: Database, base: String) { (self.db, self.base) = (db, base) }

    /// For a caller that will see or change the match.
    ///
    /// - Throws: `denied` if the record policy hides it.
    package func matches(_ type: String, criteria: [QueryItem]) async throws(FHIRFailure) -> Matches
    {
        var found = try await target(type, criteria: criteria)
        if let record = found.record, found.mayBeHeld || db.policy?.mayWithhold(record) == true {
            found.record = try await db.withView { [db] in
                try $0.prefetch([record.key])
                return try db.disclosed(RecordVersion(record, subRevision: 0), in: $0).content
            }
        }
        found.match = found.record.map { SealedRecord($0, for: db) }
        return found
    }

    /// An identifier also finds a resource that the record policy hides, which would otherwise be created again.
    func target(_ type: String, criteria: [QueryItem]) async throws(FHIRFailure) -> Matches {
        let items = criteria.filter { !QueryItem.formatNames.contains($0.name) }
        let identifies = items.allSatisfy { Screen.identifyingCodes.contains($0.name) }
        return try await Conditions(identifies ? db.unscreened : db, base: base).search(type, items)
    }

    /// What the criteria of a conditional interaction match. Everything in them must be understood:
    /// a condition ignored would be another condition.
    private func search(_ type: String, _ items: [QueryItem])
        async throws(FHIRFailure) -> Matches
    {
        try db.access.require(.some(.search, of: type))
        if items.isEmpty {
            throw FHIRFailure(
                .invalidRequest, .required, "A conditional interaction needs search criteria")
        }
        for item in items { try Self.checkNotBlank(item) }
        let identity = Set(items + [QueryItem(name: "_type", value: type)])
        return try await find(type, items, identity: identity)
    }

    /// A search takes `system|` for any value in that system. In criteria it is a value that the client lacked.
    package static func checkNotBlank(_ item: QueryItem) throws(FHIRFailure) {
        let isBlank: Bool = SearchValue.split(item.value, at: ",").contains { alternative in
            let components: [String] = SearchValue.split(alternative, at: "$")
            return alternative.allSatisfy(\.isWhitespace)
                || components.contains { component in
                    let parts: [String] = SearchValue.split(component, at: "|")
                    return parts.count > 1 && parts[parts.count - 1].allSatisfy(\.isWhitespace)
                }
        }
        guard isBlank else { return }
        throw FHIRFailure(
            .invalidRequest, .value,
            "The criterion '\(item.name.prefix(100))' has a blank value, so it could match somebody else's resource. Give its value"
        )
    }

    private func find(_ type: String, _ items: [QueryItem], identity: Set<QueryItem>)
        async throws(FHIRFailure) -> Matches
    {
        let call = SearchCall(
            path: type, base: base, items: items, now: db.searchTime, mode: .condition, count: 2,
            bytesMax: 1 << 30)
        let found = try await db.gather(call, lead: db.leadPartition(.type(type), items))
        let reply: SearchCall.Reply = found.reply
        if reply.page.items.count > 1 { throw Self.multipleMatches(type) }
        guard found.cursors.isEmpty else {
            throw FHIRFailure(
                .invalidRequest, .tooCostly,
                "The criteria need too many resources to be examined. Add a parameter that few match"
            )
        }
        let record: Record? = reply.page.items.first?.value.resource.record
        var stillAll: WriteGuard
        if db.hasWholeViews {
            stillAll = WriteGuard(
                items, of: type, identity, since: reply.revision, derived: reply.guards)
        } else {
            stillAll = WriteGuard(items, of: type, identity, inPartitions: reply)
            stillAll.match = record?.key
            stillAll.renewed = { () throws(FHIRFailure) in
                let again = try await find(type, items, identity: identity)
                return again.record?.key == record?.key ? again.stillAll : nil
            }
        }
        return Matches(record: record, stillAll: stillAll, mayBeHeld: reply.hasWithheld)
    }

    package static func multipleMatches(_ type: String) -> FHIRFailure {
        FHIRFailure(.unmetCondition, .multipleMatches, "More than one \(type) matches the criteria")
    }
}

extension SearchView {
    func condition(_ items: [QueryItem], on type: String) throws -> Search {
        matchesWholeNames = true
        var search = Search(self, types: [type])
        for item in items where try !search.addFilter(item.name, item.value) {
            throw FHIRFailure(
                .invalidRequest, .notSupported,
                "Search parameter '\(item.name)' is not known or not supported for this type")
        }
        return search
    }
}

extension WriteGuard {
    /// Guards each partition that was searched or looked into, and the directory entries that ruled out the others.
    fileprivate init(
        _ items: [QueryItem], of type: String, _ identity: Set<QueryItem>,
        inPartitions reply: SearchCall.Reply
    ) {
        self.init(since: .none, criteria: identity)
        var derived: Set<DerivedGuard> = []
        for var found in reply.guards {
            found.since = .none
            if found.isOfDirectory {
                directory.insert(
                    found.keyPrefix.last == UInt8(ascii: "/")
                        ? .prefix(found.keyPrefix) : .key(found.keyPrefix))
            } else {
                derived.insert(found)
            }
        }
        let common = WriteGuard(items, of: type, identity, since: .none, derived: Array(derived))
        byPartition = reply.snapshot.revisions.mapValues(common.moved)
    }

    /// - Parameter derived: the search's own guards; none without the index.
    init(
        _ items: [QueryItem], of type: String, _ identity: Set<QueryItem>, since: Revision,
        derived: [DerivedGuard]
    ) {
        self.init(since: since, criteria: identity)
        if derived.isEmpty {
            // Any put counts as a possible match.
            query = QueryGuard([], since: since)
        } else if let ids = items.first(where: { $0.name == "_id" }) {
            // An id has no term, so the search's guard would fail at any write of the type.
            self.derived = SearchValue.split(ids.value, at: ",").map {
                DerivedGuard(
                    keyPrefix: KeptResource.key(type, SearchValue.unescape($0)), clauses: [],
                    since: since)
            }
        } else {
            self.derived = derived
        }
    }
}

/// What criteria found: one record, or none.
package struct Matches: Sendable {
    var record: Record?
    /// `record`, for a handler.
    package fileprivate(set) var match: SealedRecord?
    /// A condition for the write that follows: two requests with the same criteria at the same moment
    /// would otherwise both find nothing, and both create.
    package var stillAll: WriteGuard
    /// False if it is known that the record has no recovery hold.
    var mayBeHeld = true

    /// `stillAll`, for the write of the match or of a new resource in its place.
    package func guarding(_ key: Bytes, isPatched: Bool = false) -> WriteGuard {
        var criteria = stillAll
        criteria.subject = (key, record == nil, isPatched)
        return criteria
    }
}
