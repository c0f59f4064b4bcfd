import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository

/// The rows of one keyspace or shard in a chain: those of the recovery point, or those of the shards that it has
/// replaced, and then the archived changes.
package final class GroupHistory {
    /// For a lease that was granted and ended between two segments, whose own time is not known.
    private static let unknownLeaseSeconds: Int64 = 60

    /// What one manifest has of the group.
    typealias Stated = (keyspace: ChainManifest.Keyspace, sealed: SealedDetails.Keyspace)

    let identity: String
    /// Complete after `finish`.
    var keyspace: RestoredKeyspace
    private let chain: Chain
    private let identities: [AgeIdentity]
    private var keys = KeyInterval.everything
    private var inPoint: Stated?
    /// In key order, each with the keys that it shares with this shard.
    private var ancestors: [(history: GroupHistory, archived: ArchivedRange)] = []
    private let changes: ExternalSorter
    private var hasParts = false
    /// Keys that have been put with a lease since the last complete list of leases.
    private var leased: [Bytes: Lease] = [:]
    private var expunged = ExpungedKeys()

    /// An empty group.
    init(_ part: Chain.Part, in chain: Chain, identities: [AgeIdentity], scratch: String) throws {
        (identity, self.chain, self.identities) = (part.identity, chain, identities)
        changes = ExternalSorter(scratch: scratch)
        keyspace = RestoredKeyspace(
            id: try RestoredKeyspace.id(named: part.name, replicas: part.replicas),
            point: RestoreCommand.Point(revision: .initial, compactRevision: .none),
            metadata: KeyspaceMetadata(), rowCount: 0, digest: LogicalDigest(),
            replicas: part.replicas)
    }

    private func shard(in map: ShardMap?) -> ShardMap.Shard? {
        map?.shards.first { keyspace.id.whole.shard($0.number) == keyspace.id }
    }

    func start(from point: Stated) {
        inPoint = point
        keyspace.point = point.keyspace.point ?? keyspace.point
        (keyspace.rowCount, keyspace.digest) = (point.keyspace.rowCount, point.sealed.digest)
        keyspace.metadata = point.sealed.metadata
        keyspace.index = point.keyspace.indexPacks.map {
            ArchivedIndex(
                $0, at: Revision(point.keyspace.revision), in: chain.store, identities: identities)
        }
        keys = shard(in: point.sealed.metadata.shardMap)?.keys ?? .everything
    }

    /// - Parameter replaced: the shards of the keyspace that `map` no longer has; none if the keyspace is new.
    func start(in map: ShardMap, replacing replaced: [GroupHistory]) throws {
        guard let shard = shard(in: map) else {
            throw BackupProblem(.malformed, "shard \(keyspace.id) is not in its shard map")
        }
        keys = shard.keys
        ancestors = replaced.compactMap { old in
            old.keys.intersection(keys).map {
                (old, ArchivedRange(keys: $0, revision: old.keyspace.point.revision))
            }
        }.sorted { $0.1.keys.lower.lexicographicallyPrecedes($1.1.keys.lower) }
        guard let first = ancestors.first?.history.keyspace else { return }
        let points = ancestors.map(\.history.keyspace.point)
        let floor = points.map { $0.historyFloor ?? $0.compactRevision }.min() ?? .none
        let compacted = points.map(\.compactRevision).max() ?? .none
        keyspace.point = RestoreCommand.Point(
            revision: points.map(\.revision).max() ?? .initial, compactRevision: compacted,
            historyFloor: floor == compacted ? nil : floor)
        keyspace.metadata = first.metadata
        keyspace.hasLaterTransactions = ancestors.contains(
            where: \.history.keyspace.hasLaterTransactions)
        keyspace.restoredThrough = ancestors.map(\.history.keyspace.restoredThrough).max() ?? .none
        // Frees the sorters' memory.
        for old in ancestors { _ = try old.history.changes.cursor() }
    }

    /// Before the first changes: every key has its versions up to this revision.
    var lowestRevision: Revision {
        ancestors.map(\.archived.revision).min() ?? keyspace.point.revision
    }

    /// Takes the changes of a differential point, or those of a segment up to the plan's target.
    ///
    /// - Parameter read: gives the rows of a pack.
    func apply(
        _ stated: Stated, of segment: ChainManifest, _ plan: RestorePlan,
        read: (Pack) async throws -> Bytes
    ) async throws {
        let (part, sealed) = stated
        guard part.isStalled != true else { return }
        let archived =
            hasParts || ancestors.isEmpty
            ? [ArchivedRange(keys: .everything, revision: keyspace.point.revision)]
            : ancestors.map(\.archived)
        hasParts = true
        if part.isRestored == true, keyspace.point.revision == .initial { start(restored: stated) }
        let leases = try Dictionary(sealed.metadata.leases.map { ($0.id, $0) }) { _, _ in
            throw BackupProblem(
                .malformed, object: ChainManifest.key(segment.sequence),
                "keyspace \(part.name) has a lease twice")
        }
        let isSkipped: Bool = plan.skips(part)
        if isSkipped {
            keyspace.point.revision = max(keyspace.point.revision, Revision(part.revision))
            // Its rows would name only some of these. A lease without keys just expires.
            for lease in leases.values where !lease.isEnding {
                leased[Bytes("\0\(lease.id)".utf8)] = lease
            }
        }
        var digest = LogicalDigest()
        for pack in part.packs where !isSkipped {
            let piece = try await read(pack)
            digest.add(rows: piece[...])
            try take(piece, beyond: archived, plan, leases)
        }
        guard digest == sealed.digest || isSkipped else {
            throw BackupProblem(
                .digestMismatch, object: ChainManifest.key(segment.sequence),
                "the rows of keyspace \(part.name) do not have its state digest")
        }
        let isPoint = segment.kind == .point
        let isBeforeTarget = isPoint || segment.created <= plan.cutTime ?? segment.created
        // The last revisions of a shard's ancestor may have changed only other keys.
        if keyspace.id.isShard || isPoint, isBeforeTarget {
            keyspace.point.revision = max(keyspace.point.revision, Revision(part.revision))
        }
        let (reached, known) = (keyspace.point.revision, keyspace.point.skippedRevisions)
        let crossed = (part.point?.skippedRevisions.gaps ?? []).filter {
            known.end <= $0.point && $0.resumed <= reached
        }
        keyspace.point.skippedRevisions = SkippedRevisions(known.gaps + crossed) ?? known
        keyspace.metadata.merge = sealed.metadata.merge ?? keyspace.metadata.merge
        // The segment's metadata was read when it was made, which must be after the point and not after the target.
        if part.revision == reached.rawValue, isBeforeTarget,
            isPoint || part.covered ?? segment.covered > plan.point.covered
        {
            adoptMetadata(of: stated)
        }
    }

    /// Moves to the moment at which a restore opened the group. The part's rows follow.
    private func start(restored stated: Stated) {
        guard var point = stated.keyspace.point else { return }
        point.revision = point.skippedRevisions.end
        point.compactRevision = min(point.compactRevision, point.revision)
        (keyspace.point, keyspace.restoredThrough) = (point, point.revision)
        adoptMetadata(of: stated)
    }

    private func take(
        _ piece: Bytes, beyond archived: [ArchivedRange], _ plan: RestorePlan,
        _ leases: [LeaseID: Lease]
    ) throws {
        let lastRevision = plan.cutRevision.flatMap {
            $0.keyspace == keyspace.id ? $0.revision : nil
        }
        var (rest, run) = (piece[...], piece[..<0])
        defer { keyspace.rowCount += keyspace.digest.add(rows: run) }
        // Below a merge, a row after the target may precede one before it.
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            guard !archived.includes(row),
                row.modRevision <= keyspace.restoredThrough
                    || lastRevision.map({ row.modRevision <= $0 })
                        ?? (row.microseconds <= plan.cutTime?.microseconds ?? .max)
            else { continue }
            if run.endIndex != row.encoded.startIndex {
                keyspace.rowCount += keyspace.digest.add(rows: run)
                run = row.encoded
            }
            run = piece[run.startIndex..<row.encoded.endIndex]
            try changes.add(key: row.key, value: row.encoded)
            keyspace.point.revision = max(keyspace.point.revision, row.modRevision)
            if !plan.keepsErased { expunged.note(row) }
            if row.transaction != nil { keyspace.hasLaterTransactions = true }
            if row.lease != .none {
                // The target may lie before the lease began to end.
                leased[Bytes(row.key)] =
                    leases[row.lease].flatMap { $0.isEnding ? nil : $0 }
                    ?? Lease(id: row.lease, seconds: Self.unknownLeaseSeconds, generation: .zero)
            } else if !leased.isEmpty {
                leased[Bytes(row.key)] = nil
            }
        }
    }

    private func adoptMetadata(of stated: Stated) {
        let metadata = stated.sealed.metadata
        (keyspace.metadata.retention, keyspace.metadata.holds) = (
            metadata.retention, metadata.holds
        )
        if stated.sealed.hasAllLeases {
            (keyspace.metadata.leases, leased) = (metadata.leases, [:])
        }
        // The point's history is restored whole, so that its digest can be reproduced; retention then catches up.
        var point = keyspace.point
        let keepsAll = keyspace.id.retainsAllVersions
        let floor = point.historyFloor ?? (keepsAll ? .none : point.compactRevision)
        point.compactRevision = max(
            point.compactRevision, min(Revision(stated.keyspace.compactRevision), point.revision))
        point.historyFloor = floor == (keepsAll ? .none : point.compactRevision) ? nil : floor
        keyspace.point = point
    }

    /// After the last segment. The count and digest must be known before the rows are consumed, so this reads the
    /// packs with expunged keys, or those of the ancestors, one more time.
    ///
    /// - Parameter counts: false if neither is needed.
    func finish(counts: Bool) async throws {
        // The group has opened since its last metadata.
        if keyspace.isClosed, keyspace.point.revision > .initial { keyspace.metadata.holds = [] }
        let known = Set(keyspace.metadata.leases.map(\.id))
        let added = Dictionary(leased.values.map { ($0.id, $0) }) {
            $0.seconds > $1.seconds ? $0 : $1
        }
        keyspace.metadata.leases =
            KeyspaceMetadata(
                leases: keyspace.metadata.leases + added.values.filter { !known.contains($0.id) }
            ).leases
        if var merge = keyspace.metadata.merge {
            merge.revision = min(merge.revision, keyspace.point.revision)
            keyspace.metadata.merge = merge
        }
        guard counts else { return }
        guard ancestors.isEmpty else {
            (keyspace.rowCount, keyspace.digest) = (0, LogicalDigest())
            let stream = try rows()
            while let piece = try await stream.next() {
                keyspace.rowCount += keyspace.digest.add(rows: piece[...])
            }
            return
        }
        guard !expunged.isEmpty else { return }
        for pack in expunged.select(
            from: inPoint?.keyspace.packs ?? [], lastKeys: inPoint?.sealed.lastKeys ?? [])
        {
            let rows = try await pack.rows(from: chain, with: identities)
            try expunged.subtract(rows[...], from: &keyspace)
        }
        let cursor = try changes.cursor()
        while let (_, row) = try cursor.next() { try expunged.subtract(row, from: &keyspace) }
    }

    /// - Parameter key: the stream may leave out some rows of the keys up to this one.
    func rows(skippingThrough key: Bytes? = nil) throws -> any RowStream {
        keyspace.kept(of: try rows(Reading(skipped: key)))
    }

    /// In key order. The recovery point must have none of them.
    func changes(after revision: Revision) throws -> any RowStream {
        KeptRows(keyspace.kept(of: try rows(Reading(after: .max)))) { $0.modRevision > revision }
    }

    /// At least the rows after a time. The recovery point is read only if it has one.
    func rows(after time: UInt64, keepsErased: Bool) throws -> any RowStream {
        try rows(Reading(after: time, keepsErased: keepsErased))
    }

    private struct Reading {
        var skipped: Bytes?
        var after: UInt64?
        var keepsErased = false
    }

    private func rows(_ reading: Reading) throws -> any RowStream {
        let stream = try rows(in: .everything, reading)
        let boundaries = Set(boundaries(within: keys)).sorted { $0.lexicographicallyPrecedes($1) }
        guard !boundaries.isEmpty else { return stream }
        return RenumberedRows(
            stream, boundaries: boundaries,
            through: keyspace.metadata.merge?.revision ?? keyspace.point.revision)
    }

    /// The keys at which ancestors have been merged.
    private func boundaries(within range: KeyInterval) -> [Bytes] {
        let sources = sources(of: range)
        return sources.dropFirst().map(\.keys.lower)
            + sources.flatMap { $0.history.boundaries(within: $0.keys) }
    }

    private func sources(of range: KeyInterval) -> [(history: GroupHistory, keys: KeyInterval)] {
        ancestors.compactMap { old, archived in archived.keys.intersection(range).map { (old, $0) }
        }
    }

    private func rows(in range: KeyInterval, _ reading: Reading) throws -> any RowStream {
        var earlier: (any RowStream)?
        if let (part, sealed) = inPoint,
            reading.after.map({ $0 < part.lastWrite.microseconds }) ?? true
        {
            let skipped = sealed.lastKeys.prefix { last in
                last.lexicographicallyPrecedes(range.lower)
                    || reading.skipped.map { !$0.lexicographicallyPrecedes(last) } ?? false
            }
            let last = sealed.lastKeys.firstIndex { !range.endsAfter($0) } ?? part.packs.count
            earlier = PackRows(
                Array(part.packs.prefix(last + 1).dropFirst(skipped.count)), in: chain,
                identities: identities)
        } else if case let sources = sources(of: range), !sources.isEmpty {
            earlier = JoinedRows(Array(sources.indices)) {
                try sources[$0].history.rows(in: sources[$0].keys, reading)
            }
        }
        return try MergedRows(
            earlier, changes: try changes.cursor(),
            without: reading.keepsErased ? ExpungedKeys() : expunged, in: range)
    }

    /// The revision up to which the recovery point may lack replaced versions of these keys; nil if their keyspace was
    /// created after it.
    package func floorInPoint(of range: KeyInterval) -> Revision? {
        guard let (part, sealed) = inPoint else {
            return sources(of: range).compactMap { $0.history.floorInPoint(of: $0.keys) }.max()
        }
        return max(
            part.floor(in: keyspace.id),
            shard(in: sealed.metadata.shardMap)?.floor(of: range) ?? .none)
    }
}
