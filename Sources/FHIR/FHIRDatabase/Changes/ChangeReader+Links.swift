import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// Follows the links in all partitions and in the registry's base.
extension ChangeReader {
    /// Of one span, each. With more, the follower must search again.
    private static let linkChangesMax: Int = 200_000
    static let relinkedMax: Int = 200_000
    /// The states within a span that are compared beside its ends.
    private static let interimMax: Int = 16

    struct Needs: Sendable {
        var interest: LinkInterest
        var followsRegistry: Bool
        /// The types that the selection or the scopes take for being in a record.
        var linked: [String]
        /// Those of them whose whole selection is compared.
        var comparesAll: [String]
        /// The patients to whose records the scopes confine those.
        var patients: Set<String>?
    }

    private func needs(_ judge: ChangeJudge) throws -> Needs {
        let view: SearchView = judge.view
        let confined: [String] = selection.types.filter {
            RecordTypes.isLinked($0) && view.isConfined($0)
        }
        let isListed: Bool = selection.listed != nil
        let linked: [String] = Set(selection.linked + confined).sorted()
        var needs = Needs(
            interest: try judge.interest(),
            followsRegistry: try view.patientRecords.followsRegistry(), linked: linked,
            comparesAll: isListed ? [] : selection.followsWrites ? confined : linked,
            patients: view.confiningPatients(of: linked))
        needs.interest.followsBinaries =
            selection.types.contains("Binary") && view.screensByPatient("Binary") && !isListed
            && !needs.comparesAll.contains("Binary")
        needs.interest.followsErasures = !linked.isEmpty || needs.interest.followsBinaries
        needs.interest.followsWrites = selection.followsWrites
        return needs
    }

    /// Ends a new span at the present.
    ///
    /// - Returns: also whether anything but cursors has been written in it.
    func begin(_ start: ChangePlace) async throws -> (place: ChangePlace, hasWrites: Bool) {
        let (needs, now): (Needs, UInt64) = try await judge(at: nil) {
            (try self.needs($0), try $0.view.reader.newestTimestamp.microseconds)
        }
        let own: Int = partition.number
        var place: ChangePlace = start
        (place.relinked, place.followsLinks) = (nil, !needs.interest.isEmpty)
        let others: Int = partition.db.layout.count - (needs.followsRegistry ? 0 : 1)
        place.others = place.followsLinks && partition.db.clusterLevel >= .six ? others : 0
        if start.isRelinking { place.position = .first(of: start.position.revision.next) }
        if !place.followsLinks {
            (place.before, place.began) = (ChangePoint(), Int(clamping: now))
        }
        if place.before.revisions[own] == nil {
            place.before.revisions[own] = max(
                .initial, Revision(place.position.revision.rawValue - 1))
        }
        var (after, hasWrites): (ChangePoint, Bool) = (place.before, false)
        func look(at source: Int, for wanted: [Bytes]) async throws -> LinkCall.Reply {
            let known: ChangePoint = place.before
            let call = LinkCall(
                before: known.revisions[source] == nil ? ChangePoint(time: place.began) : known,
                wanted: wanted)
            let reply: LinkCall.Reply = try await partition.send(call, to: source)
            (place.before.revisions[source], after.revisions[source]) = (reply.start, reply.end)
            place.floors[source] = reply.floor
            hasWrites = hasWrites || reply.hasAny
            return reply
        }
        // The others are read later, so no resource is judged by links that are older than itself.
        let types: [Bytes] = selection.types.map { Bytes("\($0)/".utf8) }
        if try await look(at: own, for: types).hasWanted || looksElsewhere, place.followsLinks {
            try await partition.forEachOtherSource(withRegistry: needs.followsRegistry) { source in
                do { return try await look(at: source, for: []).partitions } catch {
                    // It keeps its earlier state. Only the resources that need its links wait for it.
                    guard FHIRFailure(wrapping: error).isTransient else { throw error }
                    return nil
                }
            }
        }
        place.after = after
        return (place, hasWrites)
    }

    /// Every member finds the same keys for one span.
    func relinked(between before: ChangePoint, and after: ChangePoint) async throws
        -> ChangePlace.Relinked
    {
        let (needs, isNew): (Needs, Bool) = try await judge(at: after) {
            (
                try self.needs($0),
                try before.cut(of: partition.number, $0.view.reader).lastRevision <= .initial
            )
        }
        let changes: [LinkChange] =
            isNew ? [] : try await changes(needs, between: before, and: after)
        var reader: ChangeReader = self
        reader.span.time = changes.map(\.time).max() ?? 0
        let people: Set<String>? = try await reader.findPeople(
            needs, through: changes, in: (isNew ? [] : starts(at: before)) + [after])
        try await reader.followErasures(needs, changes, of: people, at: before)
        var keys: Set<Bytes> = reader.span.orphans
        var followed: [LinkChange] = changes.filter { !$0.names.isEmpty }
        var names = Set(followed.flatMap(\.names))
        if selection.listed != nil, let people {
            keys.formUnion(try await reader.walkRecords(needs))
            // Another person's protection can change what is shown of a record. The smaller side is looked up.
            if !needs.interest.followsProtection || names.count > people.count {
                let isAffected: Bool =
                    needs.interest.followsProtection && !names.isSubset(of: people)
                followed = followed.filter { !people.isDisjoint(with: $0.names) }
                names = isAffected ? people : Set(followed.flatMap(\.names))
            }
            let ends: [Set<String>] = reader.span.records.map { $0.records.ids ?? [] }
            for earlier in ends {
                names.formUnion(earlier.symmetricDifference(ends[ends.count - 1]))
            }
            reader.span.written = try await reader.written(naming: people, before, after)
        }
        guard !isNew else { return reader.span }
        let isChained: Bool = !needs.interest.guards.isEmpty
        let whole: [String] =
            changes.contains { $0.meetsGuard || isChained && $0.isOfIdentity }
            ? selection.types : needs.comparesAll
        let isQuiet: Bool = changes.isEmpty && whole.isEmpty && names.isEmpty
        let types: [String] = isQuiet ? [] : try await stored(selection.types, at: after)
        func add(_ found: some Sequence<Bytes>) throws {
            keys.formUnion(found)
            guard keys.count <= Self.relinkedMax else { throw Self.tooManyLinks }
        }
        for type in Set(whole).intersection(types) {
            let first: Set<Bytes> = try await reader.matches(of: type, at: before, isBefore: true)
            try await add(first.symmetricDifference(reader.matches(of: type, at: after)))
        }
        try add(changes.flatMap(\.targets))
        for point in selection.followsWrites ? [before, after] : [] {
            let written: [LinkChange] = changes.filter { $0.isOfFiling || !$0.targets.isEmpty }
            try await add(
                inBatches(written, of: 1_000, at: point) { some, view in
                    try view.patientRecords.keys(
                        reachedFrom: some.flatMap(\.targets),
                        orFiledThrough: some.filter(\.isOfFiling).map(\.key))
                }.joined())
        }
        let erased: [LinkChange] = changes.filter { $0.isErasure && $0.meetsGuard }
        guard erased.allSatisfy({ selection.canTrace(erased: $0.remains) }) else {
            throw ChangeWalk.untraceable
        }
        try await add(self.keys(of: types, naming: names, at: after))
        try await add(
            inBatches(erased.map(\.key), at: after) { some, view in
                try types.flatMap { try view.keys(of: $0, naming: [], orLinkingTo: some) }
            }.joined())
        let sources: [Resource] = erased.flatMap(\.remains).filter { $0.key.type != "Patient" }
        let doubtful: [Bytes] = try await self.keys(
            of: types, naming: Set(sources.flatMap(\.mentioned)), at: after)
        var marked: [Bytes] = changes.filter(\.isOfMark).map(\.key)
        // No state shows any more that an erased opt-out withheld a summary.
        let consents = followed.filter { $0.isErasure && $0.key.starts(with: "Consent/".utf8) }
        marked += try await self.keys(of: types, naming: Set(consents.flatMap(\.names)), at: after)
            .filter { $0.starts(with: partition.db.services.rules.summaryPrefix.utf8) }
        try add(doubtful + marked)
        let interim: [Int] = Dictionary(grouping: followed.filter(\.isOfIdentity), by: \.key).values
            .flatMap { $0.dropLast().map(\.time) }
        var found: ChangePlace.Relinked = reader.span
        let selected = Set(selection.types)
        found.keys = keys.filter { selected.contains(ResourceKey($0)?.type ?? "") }.sorted {
            $0.lexicographicallyPrecedes($1)
        }
        (found.marked, found.doubtful) = (Set(marked), Set(doubtful))
        found.interim = Array(Set(interim).sorted().prefix(Self.interimMax))
        return found
    }

    /// Runs `body` as the server for some items at a time, and for fewer if that costs too much.
    func inBatches<Item: Sendable, Value: Sendable>(
        _ items: [Item], of most: Int = 50, at point: ChangePoint, asCaller: Bool = false,
        _ body: @escaping @Sendable ([Item], SearchView) throws -> Value
    ) async throws -> [Value] {
        var (rest, size, found): (ArraySlice<Item>, Int, [Value]) = (items[...], most, [])
        while !rest.isEmpty {
            let some = Array(rest.prefix(size))
            do throws(FHIRFailure) {
                let value: Value = try await judge(at: point) { judge in
                    let view: SearchView = judge.view
                    return try asCaller
                        ? body(some, view) : view.asServer(.patientLookup) { try body(some, view) }
                }
                found.append(value)
                rest = rest.dropFirst(size)
            } catch {
                guard error.code == .tooCostly, error.kind != .noLongerKept, some.count > 1 else {
                    throw error
                }
                size = some.count / 2
            }
        }
        return found
    }

    /// Those of the types of which the partition has a resource in a state. An export may ask for every type.
    func stored(_ types: [String], at point: ChangePoint) async throws -> [String] {
        guard types.count > 1 else { return types }
        return try await inBatches(types, of: types.count, at: point) { some, view in
            try some.filter {
                try !view.find($0, [.inOwnPartition], limit: 1, workMax: .max).hits.isEmpty
            }
        }.flatMap(\.self)
    }

    private func keys(of types: [String], naming all: Set<String>, at point: ChangePoint)
        async throws -> [Bytes]
    {
        try await inBatches(all.sorted(), at: point) { some, view in
            let people: Set<String> = try view.names(ofPeople: some)
            return try types.flatMap { try view.keys(of: $0, naming: people) }
        }.flatMap(\.self)
    }

    private func matches(of type: String, at point: ChangePoint, isBefore: Bool = false)
        async throws -> Set<Bytes>
    {
        try await judge(at: point, isBefore: isBefore) { judge in
            Set(try judge.searches(of: type).flatMap { try $0.ownKeys() })
        }
    }

    private func changes(_ needs: Needs, between before: ChangePoint, and after: ChangePoint)
        async throws -> [LinkChange]
    {
        var changes: [LinkChange] = []
        func read(_ source: Int) async throws -> Int? {
            guard before.time != nil || before.revisions[source] != after.revisions[source] else {
                return after.ofRegistry.revisions.keys.max()
            }
            var call = LinkCall(before: before.allowingSkew, after: after, interest: needs.interest)
            while true {
                let reply: LinkCall.Reply = try await partition.send(call, to: source)
                changes += reply.changes.filter { !$0.isOfMark || source == partition.number }
                let most: Int =
                    selection.followsWrites
                    ? partition.db.limits.search.changesMax : Self.linkChangesMax
                guard changes.count <= most else { throw Self.tooManyLinks }
                guard let next = reply.next else { return reply.partitions }
                call.position = next
            }
        }
        _ = try await read(partition.number)
        if !needs.interest.isEmpty {
            try await partition.forEachOtherSource(withRegistry: needs.followsRegistry, read)
        }
        return changes
    }

    static var tooManyLinks: FHIRFailure {
        FHIRFailure(
            .noLongerKept, .tooCostly,
            "Too many identities, or resources that the criteria depend on, have changed since that time"
        )
    }
}
