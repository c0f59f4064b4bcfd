import FHIRSearch
import Primitives
import RecordModel

/// Keeps two writes, which may go to different partitions, from both creating what neither has found.
///
/// For each name, an owner record says which partition may write, and that partition has a fence record. A write
/// compares and puts its fence. To take a name over, a writer reads its own fence, puts the old owner's, swaps the owner
/// record and searches again. The old owner's write has then either been found or will fail. Nothing is ever locked.
struct Exclusion: Sendable {
    /// Criteria, or the values of unique parameters.
    var names: [Bytes]
    /// The partition of the owner records; nil for that of each name's hash.
    var keptIn: Int?
    /// Searches again.
    var isStillFree: @Sendable () async throws(FHIRFailure) -> Bool

    /// The revision of each fence that a write depends on; `none` if it does not exist.
    struct Fences: Equatable {
        fileprivate var revisions: [Bytes: Revision] = [:]

        var compares: [Compare] {
            revisions.map { Compare(range: .key($0), relation: .equal, target: .modRevision($1)) }
        }
        var puts: [PutRequest] { revisions.keys.map { PutRequest(key: $0, value: []) } }
    }

    enum Outcome {
        case held(Fences)
        /// Another writer came in between.
        case contended
        /// The search now has a match.
        case outdated
    }
}

/// Takes and checks the fences of exclusions.
struct Fencing: Sendable {
    let db: Database

    private struct Slot: Hashable {
        /// The partition of the owner record.
        var keeper: Int
        /// Names may identify a person, so only a hash is stored.
        var hash: String

        var ownerKey: Bytes { Bytes("$owner/\(hash)".utf8) }
        var fenceKey: Bytes { Bytes("$fence/\(hash)".utf8) }
    }

    func acquire(_ exclusions: [Exclusion], for partition: Int) async throws(FHIRFailure)
        -> Exclusion.Outcome
    {
        guard !exclusions.isEmpty else { return .held(Exclusion.Fences()) }
        let layout = try db.partitioned.layout
        let slots: [[Slot]] = exclusions.map { exclusion in
            exclusion.names.map { name in
                var digest = LogicalDigest()
                digest.add(row: name)
                return Slot(
                    keeper: exclusion.keptIn ?? layout.home(ofBytes: name),
                    hash: Hex.encode(digest.bytes))
            }
        }
        let all = Set(slots.joined())
        // First, so that a fence which a later owner puts is never taken for the current one.
        let fences = try await read(fences: all.map(\.fenceKey), in: partition)
        let found = try await db.call(
            Dictionary(grouping: all, by: \.keeper).mapValues {
                ScanCall(prefixes: $0.map(\.ownerKey))
            })
        let owners: [Bytes: Record] = Dictionary(found.values.joined().map { ($0.key, $0) }) { $1 }

        var (fencing, swaps): ([Int: TxnRequest], [Int: TxnRequest]) = ([:], [:])
        for slot in all {
            let owner = owners[slot.ownerKey]
            if let old = owner.flatMap({ Int(String(decoding: $0.value, as: UTF8.self)) }),
                old != partition
            {
                fencing[old, default: TxnRequest(success: [])].success.append(
                    .put(PutRequest(key: slot.fenceKey, value: [])))
            }
            swaps[slot.keeper, default: TxnRequest(success: [])].success.append(
                .put(PutRequest(key: slot.ownerKey, value: Bytes("\(partition)".utf8))))
            swaps[slot.keeper]?.compares +=
                (owner.map { Precondition.version($0.modRevision) } ?? .absent).compares(
                    slot.ownerKey)
        }
        let contested: [Exclusion] = zip(exclusions, slots).filter {
            $1.contains { owners[$0.ownerKey] != nil }
        }.map(\.0)
        // Most losers of a race stop here, and leave the winner alone.
        guard try await areFree(contested) else { return .outdated }
        try await db.prepare(fencing)
        guard try await db.prepare(swaps).isEmpty else { return .contended }
        return try await areFree(contested) ? .held(fences) : .outdated
    }

    func areFree(_ exclusions: [Exclusion]) async throws(FHIRFailure) -> Bool {
        for exclusion in exclusions where try await !exclusion.isStillFree() { return false }
        return true
    }

    func hasLost(_ fences: Exclusion.Fences, in partition: Int) async throws(FHIRFailure) -> Bool {
        guard !fences.revisions.isEmpty else { return false }
        return try await read(fences: Array(fences.revisions.keys), in: partition) != fences
    }

    private func read(fences keys: [Bytes], in partition: Int) async throws(FHIRFailure)
        -> Exclusion.Fences
    {
        var fences = Exclusion.Fences(
            revisions: Dictionary(keys.map { ($0, Revision.none) }) { $1 })
        for record in try await db.call(ScanCall(prefixes: keys), in: partition) {
            fences.revisions[record.key] = record.modRevision
        }
        return fences
    }
}
