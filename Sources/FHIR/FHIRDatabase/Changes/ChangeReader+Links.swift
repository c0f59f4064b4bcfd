import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore

/// Follows the links in all partitions and in the registry's base.
extension ChangeReader {
    /// Of one span, each. With more, the follower must search again.
    private static let linkChangesMax: Int = 200_000
    private static let relinkedMax: Int = 200_000
    /// The states within a span that are compared beside its ends.
    private static let interimMax: Int = 16
    private static let namesPerView: Int = 50

    private struct Needs: Sendable {
        var interest: LinkInterest
        var followsRegistry: Bool
        var comparesAll: [String]
    }

    private func needs(_ judge: ChangeJudge) throws -> Needs {
        let view: SearchView = judge.view
        let shared: [String] = selection.types.filter {
            RecordTypes.isLinked($0) && view.isConfined($0)
        }
        return Needs(
            interest: try judge.interest(),
            followsRegistry: try view.patientRecords.followsRegistry(),
            comparesAll: selection.comparesAll + shared)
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
        guard !isNew else { return ChangePlace.Relinked() }
        let changes: [LinkChange] = try await changes(needs, between: before, and: after)
        // A few people's records are compared whole, which costs less than following everybody's links.
        let few: Set<String>? = selection.listed.flatMap {
            $0.count <= Self.namesPerView ? $0 : nil
        }
        var followed: [LinkChange] = changes
        if let few, !changes.isEmpty {
            followed = try await self.changes(changes, concerning: few, at: after)
        }
        let isChained: Bool = !needs.interest.guards.isEmpty
        let whole: [String] =
            changes.contains { $0.meetsGuard || isChained && $0.isOfIdentity }
            ? selection.types : needs.comparesAll
        let isQuiet: Bool = changes.isEmpty && whole.isEmpty && selection.patients.isEmpty
        // An export may ask for every type, of which a partition has few.
        let types: [String] =
            try await isQuiet || selection.types.count == 1
            ? selection.types : storedTypes(at: after)
        var keys: Set<Bytes> = []
        func add(_ found: [Bytes]) throws {
            keys.formUnion(found)
            guard keys.count <= Self.relinkedMax else { throw Self.tooManyLinks }
        }
        for type in Set(whole).intersection(types) {
            let ends: [Set<Bytes>] = try await [
                matches(of: type, at: before, isBefore: true), matches(of: type, at: after),
            ]
            try add(Array(ends[0].symmetricDifference(ends[1])))
        }
        if few != nil, followed.count < changes.count {
            for (point, isBefore) in [(before, true), (after, false)] {
                try await add(
                    judge(at: point, isBefore: isBefore) { judge in
                        try types.flatMap {
                            try judge.searches(of: $0).flatMap { try $0.ownKeys() }
                        }
                    })
            }
        }
        let names: Set<String> = selection.patients.union(followed.flatMap(\.names))
        let erased: [Bytes] = changes.filter { $0.isErasure && $0.meetsGuard }.map(\.key)
        try await add(self.keys(of: types, naming: names, orLinkingTo: erased, at: after))
        let doubtful: [Bytes] = try await self.keys(
            of: types, naming: Set(changes.flatMap(\.erasedFrom)), orLinkingTo: [], at: after)
        let marked: [Bytes] = changes.filter(\.isOfMark).map(\.key).filter {
            selection.types.contains(ResourceKey($0)?.type ?? "")
        }
        try add(doubtful + marked)
        let interim: [Int] = Dictionary(grouping: followed.filter(\.isOfIdentity), by: \.key).values
            .flatMap { $0.dropLast().map(\.time) }
        return ChangePlace.Relinked(
            keys: keys.sorted { $0.lexicographicallyPrecedes($1) },
            marked: Set(marked), doubtful: Set(doubtful), time: changes.map(\.time).max() ?? 0,
            interim: Array(Set(interim).sorted().prefix(Self.interimMax)))
    }

    /// The changes that name one of the people, or somebody whom another of those changes names.
    private func changes(_ all: [LinkChange], concerning people: Set<String>, at point: ChangePoint)
        async throws -> [LinkChange]
    {
        var names: Set<String> = try await judge(at: point) { judge in
            try judge.view.asServer(.patientLookup) { try judge.view.names(ofPeople: people) }
        }
        while true {
            let found: [LinkChange] = all.filter { $0.names.contains(where: names.contains) }
            let count: Int = names.count
            names.formUnion(found.flatMap(\.names))
            if names.count == count { return found }
        }
    }

    /// The selected types of which the partition has a resource in a state.
    private func storedTypes(at point: ChangePoint) async throws -> [String] {
        try await judge(at: point) { judge in
            try judge.view.asServer(.patientLookup) {
                try selection.types.filter {
                    try !judge.view.find($0, [.inOwnPartition], limit: 1, workMax: .max).hits
                        .isEmpty
                }
            }
        }
    }

    private func keys(
        of types: [String], naming all: Set<String>, orLinkingTo targets: [Bytes],
        at point: ChangePoint
    )
        async throws -> [Bytes]
    {
        var (names, erased, found) = (all.sorted()[...], targets[...], [Bytes]())
        while !names.isEmpty || !erased.isEmpty {
            let (some, gone) = (names.prefix(Self.namesPerView), erased.prefix(Self.namesPerView))
            (names, erased) = (names.dropFirst(some.count), erased.dropFirst(gone.count))
            found += try await judge(at: point) { judge -> [Bytes] in
                let view: SearchView = judge.view
                return try view.asServer(.patientLookup) {
                    let people: Set<String> = try view.names(ofPeople: some)
                    return try types.flatMap {
                        try view.keys(of: $0, naming: people, orLinkingTo: Array(gone))
                    }
                }
            }
            guard found.count <= Self.relinkedMax else { throw Self.tooManyLinks }
        }
        return found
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
                guard changes.count <= Self.linkChangesMax else { throw Self.tooManyLinks }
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

    private static var tooManyLinks: FHIRFailure {
        FHIRFailure(
            .noLongerKept, .tooCostly,
            "Too many identities, or resources that the criteria depend on, have changed since that time"
        )
    }
}
