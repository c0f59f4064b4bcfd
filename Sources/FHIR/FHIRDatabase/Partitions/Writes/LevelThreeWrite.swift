import AccessModel
import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel
import RecordStore

// All that a partitioned base needs to write beside members of release 0.3.0, which have no transactions across
// partitions (docs/decisions/0042-partitioned-fhir-bases.md).

/// Criteria without a match, or new unique values, which two partitions must not both create.
struct Exclusion: Sendable {
    var names: [Bytes]
    /// The partition of the owner records; nil for that of each name's hash.
    var keptIn: Int?
    /// Searches again.
    var isStillFree: @Sendable () async throws(FHIRFailure) -> Bool
}

extension [Exclusion] {
    func areFree() async throws(FHIRFailure) -> Bool {
        for exclusion in self where try await !exclusion.isStillFree() { return false }
        return true
    }
}

/// A write to one partition, below cluster level 4.
///
/// For each name of an exclusion, an owner record says which partition may write, and that partition has a fence record.
/// A write compares and puts its fence. To take a name over, a writer reads its own fence, puts the old owner's, swaps
/// the owner record and searches again. The old owner's write has then either been found or will fail.
struct LevelThreeWrite: Sendable {
    private static let namedMax = 3

    let db: Database

    private struct Slot: Hashable {
        /// The partition of the owner record.
        var keeper: Int
        /// Names may identify a person, so only a hash is stored.
        var hash: String

        var ownerKey: Bytes { Bytes("$owner/\(hash)".utf8) }
        var fenceKey: Bytes { Bytes("$fence/\(hash)".utf8) }
    }

    /// The records that a write of level 4 stores first, since it takes no fences. A slow write of level 3 then fails in
    /// those partitions, and starts again. If it has passed its owner record, the guards see its markers.
    static func barriers(for writes: WriteSet) -> [(partition: Int, key: Bytes)] {
        let exclusions = writes.allExclusions
        guard !exclusions.isEmpty else { return [] }
        return Set(writes.guards.flatMap(\.byPartition.keys) + exclusions.compactMap(\.keptIn)).map
        { ($0, barrier($0)) }
    }

    private static func barrier(_ partition: Int) -> Bytes {
        Bytes("$fence/level4/\(partition)".utf8)
    }

    /// - Returns: nil if it must be repeated.
    func attempt(_ writes: WriteSet, base: String) async throws -> AppliedTxn? {
        guard let (placement, observed) = try await db.withView({ try place(writes, in: $0) })
        else { return .unsent }
        guard try await PartitionedWrite(db: db).publish(placement) else { return nil }
        let (partition, exclusions) = (placement.main, writes.allExclusions)
        let keys = Set(exclusions.flatMap(slots).map(\.fenceKey))
        // First, so that a fence which a later owner puts is never taken for the current one.
        let fences = try await read(keys, in: partition)
        guard fences[Self.barrier(partition), default: .none] == .none,
            let isFree = try await takeOver(exclusions, for: partition)
        else { return nil }
        guard isFree else { return .unsent }
        var local = writes
        local.observed =
            observed
            + fences.map { Compare(range: .key($0), relation: .equal, target: .modRevision($1)) }
        local.records += keys.map { PutRequest(key: $0, value: []) }
        local.guards = writes.guards.compactMap { $0.byPartition[partition] }
        let starts = writes.switchesSubscriptionOn ? try await db.currentRevisions() : []
        let applied = try await db.call(
            local.call(db, base: base, subscriptionStarts: starts), in: partition)
        if applied.result.succeeded { return applied }
        return try await read(keys, in: partition) == fences ? applied : nil
    }

    private func slots(of exclusion: Exclusion) -> [Slot] {
        exclusion.names.map { name in
            var digest = LogicalDigest()
            digest.add(row: name)
            return Slot(
                keeper: exclusion.keptIn ?? db.layout.home(ofBytes: name),
                hash: Hex.encode(digest.bytes))
        }
    }

    /// The revisions of the fences, if there are any, and of the barrier.
    private func read(_ fences: Set<Bytes>, in partition: Int) async throws -> [Bytes: Revision] {
        guard !fences.isEmpty else { return [:] }
        let keys: [Bytes] = fences + [Self.barrier(partition)]
        let stored = try await db.call(ScanCall(prefixes: keys), in: partition)
        return Dictionary(
            keys.map { ($0, Revision.none) } + stored.map { ($0.key, $0.modRevision) }
        ) { $1 }
    }

    /// - Returns: whether the searches still find nothing; nil if another writer came in between.
    private func takeOver(_ exclusions: [Exclusion], for partition: Int) async throws -> Bool? {
        let kept = Dictionary(grouping: Set(exclusions.flatMap(slots)), by: \.keeper)
        let found = try await db.call(kept.mapValues { ScanCall(prefixes: $0.map(\.ownerKey)) })
        let owners: [Bytes: Record] = Dictionary(found.values.joined().map { ($0.key, $0) }) { $1 }
        var fencing: [Int: TxnRequest] = [:]
        var swaps = kept.mapValues {
            TxnRequest(
                compares: Precondition.absent.compares(Self.barrier($0[0].keeper)), success: [])
        }
        for slot in kept.values.joined() {
            let owner = owners[slot.ownerKey]
            if let old = owner.flatMap({ Int(String(decoding: $0.value, as: UTF8.self)) }),
                old != partition
            {
                fencing[old, default: TxnRequest(success: [])].success.append(
                    .put(PutRequest(key: slot.fenceKey, value: [])))
            }
            swaps[slot.keeper]?.success.append(
                .put(PutRequest(key: slot.ownerKey, value: Bytes("\(partition)".utf8))))
            swaps[slot.keeper]?.compares += Precondition(unchanged: owner).compares(slot.ownerKey)
        }
        let contested = exclusions.filter { slots(of: $0).contains { owners[$0.ownerKey] != nil } }
        // Most losers of a race stop here, and leave the winner alone.
        guard try await contested.areFree() else { return false }
        try await db.prepare(fencing)
        return try await db.prepare(swaps).isEmpty ? contested.areFree() : nil
    }

    /// - Returns: also the observations that the partition can hold until the write. nil if a condition is seen to have
    ///   failed, which outranks a refusal: the writer may decide on other writes once it has read again.
    private func place(_ writes: WriteSet, in view: SearchView) throws -> (
        WritePlacement, [Compare]
    )? {
        let placement = try WritePlacement(writes, db.layout, maySpan: false, in: view)
        let refusal =
            try Self.changeOfPatient(in: writes, view) ?? Self.refusal(of: placement, writes)
        let own = Set(writes.resources.map(\.key) + writes.deletions)
        var (local, holds): ([Compare], Bool) = ([], true)
        for compare in refusal == nil ? writes.observed : writes.allCompares {
            guard compare.range.end == .single, let condition = Precondition(compare) else {
                continue
            }
            let found = try view.location(of: compare.range.lower)
            if refusal == nil,
                own.contains(compare.range.lower) || found?.partition == placement.main
            {
                local.append(compare)
            } else if !condition.isMet(by: found?.version?.content) {
                holds = false
            }
        }
        if holds, let refusal { throw refusal }
        return holds ? (placement, local) : nil
    }

    private static func changeOfPatient(in writes: WriteSet, _ view: SearchView) throws
        -> FHIRFailure?
    {
        for resource in writes.resources where !resource.hasNewID && !writes.isRevert {
            let new = resource.filing.routing.patients
            guard !new.isEmpty,
                let tree = try writes.replaced[resource.key]?.tree
                    ?? view.lastVersion(of: resource.key)?.parsedContent,
                case let old = Filing(tree).subjects, !old.isEmpty, old.isDisjoint(with: new)
            else { continue }
            return resource.located(
                FHIRFailure(
                    422, .businessRule,
                    "\(resource.type)/\(resource.id) cannot change its patient in a partitioned base below cluster level 4 (spinectl upgrade status)"
                ))
        }
        return nil
    }

    private static func refusal(of placement: WritePlacement, _ writes: WriteSet) -> FHIRFailure? {
        guard placement.bound.values.contains(where: { $0 != placement.main }) else { return nil }
        let demands = Dictionary(grouping: placement.bound.keys, by: placement.partition)
        let labels: [Bytes: String] = Dictionary(writes.resources.map { ($0.key, $0.label) }) { $1 }
        let parts: [String] = demands.sorted { $0.key < $1.key }.prefix(namedMax).map {
            partition, keys in
            let names: [String] = keys.map { labels[$0] ?? String(decoding: $0, as: UTF8.self) }
            return names.sorted().prefix(namedMax).joined(separator: ", ")
                + " in partition \(partition)"
        }
        return FHIRFailure(
            422, .businessRule,
            "Below cluster level 4 (spinectl upgrade status), a transaction can write to only one partition, and this one needs \(demands.count): \(parts.joined(separator: "; ")). Until then, send one transaction for each patient, and update shared resources separately"
        )
    }
}

extension WriteSet {
    fileprivate var allExclusions: [Exclusion] { guards.compactMap(\.exclusion) + exclusions }
}

extension KeptResource {
    fileprivate var label: String {
        let name = hasNewID ? type : "\(type)/\(id)"
        return entry.map { "entry \($0) (\(name))" } ?? name
    }
}

extension Database {
    /// Patients' bundles often repeat a practitioner, who is in the partition of the first. Below cluster level 4, such a PUT writes nothing.
    ///
    /// - Returns: the stored records, by the number of their entry.
    package func unchanged(among writes: WriteSet) async throws(FHIRFailure) -> [Int?: Record] {
        guard router.agreement(in: self) == .unavailable,
            writes.resources.contains(where: { !RecordTypes.shared.contains($0.type) })
        else { return [:] }
        let shared = writes.resources.filter {
            $0.method == .put && !$0.hasNewID && RecordTypes.shared.contains($0.type)
                && !isConfined(.update, $0.type)
        }
        guard !shared.isEmpty else { return [:] }
        return try await withView { view in
            var found: [Int?: Record] = [:]
            for resource in shared {
                if let stored = try view.record(resource.key), stored.value == resource.put.value {
                    found[resource.entry] = stored
                }
            }
            return found
        }
    }
}
