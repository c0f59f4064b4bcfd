import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

/// Narrows a span to the records of some patients, and finds the changes of the shared resources in records.
extension ChangeReader {
    private static let patientsPerView: Int = 250
    /// With more revisions in a span for each name, looking the people up costs less than reading the new resources.
    private static let revisionsPerName: Int64 = 4

    /// Notes the listed patients of each state.
    ///
    /// - Returns: their ids and NHS numbers, or those of the scopes' patients, with all that the changes connect to them.
    ///   nil if the selection is not of some patients.
    mutating func findPeople(
        _ needs: Needs, through changes: [LinkChange], in states: [ChangePoint]
    ) async throws -> Set<String>? {
        var ids: Set<String>? = needs.linked.isEmpty ? nil : needs.patients
        if let listed = selection.listed {
            for (index, point) in states.enumerated() {
                let found: Set<String> = try await judge(at: point) {
                    try listed($0.view, index < states.count - 1)
                }
                span.records.append((point, ChangeSelection.Records(ids: found)))
            }
            ids = Set(span.records.flatMap { $0.records.ids ?? [] })
        }
        guard let ids, let end: ChangePoint = states.last else { return nil }
        var names = Set(
            try await inBatches(ids.sorted(), of: Self.patientsPerView, at: end) {
                try $1.names(ofPeople: $0)
            }.joined())
        while true {
            let count: Int = names.count
            for change in changes where !names.isDisjoint(with: change.names) {
                names.formUnion(change.names)
            }
            if names.count == count { return names }
        }
    }

    /// Notes the erased resources that may have been in the people's records, and what they linked to.
    mutating func followErasures(
        _ needs: Needs, _ changes: [LinkChange], of people: Set<String>?, at before: ChangePoint
    ) async throws {
        for change in changes where change.isErasure && needs.interest.followsErasures {
            for remains in change.remains {
                let names: Set<String> = remains.mentioned
                guard names.isEmpty || people?.isDisjoint(with: names) != true else { continue }
                span.erased[change.key, default: []].append(remains)
            }
        }
        guard !needs.linked.isEmpty else { return }
        // A treatment may lead on to its manufacturer.
        let hasTreatments: Bool = !ErasureNote.treatments.union(["Organization"]).isDisjoint(
            with: needs.linked)
        for remains in span.erased.values.joined()
        where RecordTypes.all.subtracting(RecordTypes.attachments).contains(remains.key.type) {
            if remains.isLost || hasTreatments && remains.tree["hasMore"] == true {
                throw ChangeWalk.untraceable
            }
        }
        let erased: [Bytes: [Resource]] = span.erased
        let found: [Set<Bytes>] = try await inBatches(Array(erased.keys), of: 1_000, at: before) {
            some, view in
            for key in some { view.erased[key] = erased[key] }
            return try view.patientRecords.keys(linkedByErasedOf: nil)
        }
        span.orphans = Set(found.joined())
    }

    /// Notes the linked resources of the listed patients in each state.
    ///
    /// - Returns: those that differ between the states, also in whether the caller may see them.
    mutating func walkRecords(_ needs: Needs) async throws -> Set<Bytes> {
        var states: [[Bytes: Bool]] = []
        for (index, (point, records)) in span.records.enumerated() where !needs.linked.isEmpty {
            // A second start differs from the first only in the registry's merges.
            let isSame: Bool = point.registryLag > 0 && records.ids == span.records[0].records.ids
            var found: [Bytes: Bool] = isSame ? states[0] : [:]
            let types: [String] = isSame ? [] : try await stored(needs.linked, at: point)
            let batches: [[Bytes: Bool]] = try await inBatches(
                types.isEmpty ? [] : records.ids?.sorted() ?? [], of: Self.patientsPerView,
                at: point, asCaller: true
            ) { try $1.patientRecords.members(of: types, for: $0) }
            for batch in batches { found.merge(batch) { $1 } }
            guard found.count <= Self.relinkedMax else { throw Self.tooManyLinks }
            span.records[index].records.linked = Set(found.keys)
            states.append(found)
        }
        return Set(states.flatMap(\.keys)).filter { key in
            states.contains { $0[key] != states[0][key] }
        }
    }

    /// The keys that have been erased in a span, or have or had a version there that names one of the people.
    ///
    /// The index has no replaced versions, so each of those is read. New resources are read only if they are few.
    func written(naming people: Set<String>, _ before: ChangePoint, _ after: ChangePoint)
        async throws -> Set<Bytes>
    {
        let direct: Set<String> = Set(selection.types.filter { !RecordTypes.isLinked($0) })
        let (start, end): (Revision, Revision) = try await judge(at: after) {
            (try before.cut(of: partition.number, $0.view.reader).revision, $0.view.revision)
        }
        let usesIndex: Bool =
            end.rawValue - start.rawValue > Self.revisionsPerName * Int64(people.count)
        var keys: Set<Bytes> = span.orphans.union(span.records.flatMap(\.records.linked))
        if usesIndex {
            let types: [String] = try await stored(direct.sorted(), at: after)
            keys.formUnion(
                try await inBatches(people.sorted(), at: after) { some, view in
                    try types.flatMap {
                        try view.keys(of: $0, naming: Set(some), writtenAfter: start)
                    }
                }.joined())
        }
        return try await keys.union(
            self.keys(after: start, through: after) {
                direct.contains(ResourceKey($0.key)?.type ?? "")
                    && (!usesIndex || $0.previousRevision > .none)
            } where: { change, version, view in
                let older = try ChangeWalk.versions(before: change, limit: 1, in: view)
                return (older + [version]).contains {
                    $0.content != nil
                        && Resource(version: $0).map { people.isDisjoint(with: $0.mentioned) }
                            != true
                }
            })
    }

    /// The keys of the erasures in a span, and of the writes that pass both tests.
    func keys(
        after start: Revision, through end: ChangePoint,
        among wants: @escaping @Sendable (LoggedChange) -> Bool,
        where matches: @escaping @Sendable (LoggedChange, RecordVersion, SearchView) throws -> Bool
    ) async throws -> Set<Bytes> {
        var (keys, next): (Set<Bytes>, VersionPosition?) = ([], .first(of: start.next))
        while let position: VersionPosition = next {
            let found: ([Bytes], VersionPosition?) = try await judge(at: end) { judge in
                var walk = try ChangeWalk(from: position, in: judge.view, writesMax: 2_000) {
                    $0.isExpunge ? ResourceKey($0.key) != nil : wants($0)
                }
                var some: [Bytes] = []
                while let (change, version) = try walk.next() {
                    if try change.isExpunge || matches(change, version, judge.view) {
                        some.append(change.key)
                    }
                }
                return (some, walk.isAtEnd ? nil : walk.position)
            }
            keys.formUnion(found.0)
            next = found.1
        }
        return keys
    }
}
