import AccessModel
import BackupRepository
import Cryptography
import Primitives
import RecordModel
import Threading

/// A recovery point merged with the archived changes up to a target.
///
/// The changes are read, checked against their digests and sorted by key when the source is made. The point's packs
/// are read while the rows are consumed. Versions that were expunged before the target are left out.
package final class ChainSource: RestoreSource {
    /// For a lease that was granted and ended between two segments, whose own time is not known.
    private static let unknownLeaseSeconds: Int64 = 60
    /// A larger segment is read one pack at a time.
    private static let prefetchedBytesMax = 96 << 20

    private struct Segment: Sendable {
        var key: String
        var manifest: ChainManifest
        var details: SealedDetails
        /// By the pack's key.
        var prefetched: [String: Bytes] = [:]
    }

    private struct Base {
        var packs: [Pack] = []
        var lastKeys: [Bytes] = []
    }

    /// One keyspace while the segments are applied to it.
    private struct Progress {
        var keyspace: RestoredKeyspace
        let identity: String
        /// What the point has of it; nothing if it was created later.
        var base = Base()
        let changes: ExternalSorter
        /// Keys that have been put with a lease since the last complete list of leases.
        var leased: [Bytes: Lease] = [:]
        var expunged = ExpungedKeys()
    }

    private let chain: Chain
    private let identities: [AgeIdentity]
    private var bases: [Base] = []
    private var changes: [ExternalSorter] = []
    private var expunged: [ExpungedKeys] = []
    package private(set) var id: String
    package let cluster: ClusterID?
    package let policy: Policy?
    package private(set) var keyspaces: [RestoredKeyspace] = []

    /// What the manifests state of each of `keyspaces`.
    let parts: [Chain.Part]

    package init(
        _ plan: RestorePlan, in chain: Chain, identities: [AgeIdentity], workspace: Workspace
    ) async throws {
        self.chain = chain
        self.identities = identities
        let parts = plan.keepsErased ? plan.keyspacesEver : plan.keyspaces
        self.parts = parts
        if !plan.keepsErased {
            (plan.warnings + plan.keyspaceWarnings(keeping: parts, in: chain))
                .forEach(workspace.warn)
        }
        let manifest = try await chain.manifest(of: plan.point)
        let details = try SealedDetails(opening: manifest, with: identities)
        policy = try await plan.policy(in: chain, identities: identities)
        id = plan.point.sha256
        cluster = ClusterID(plan.point.cluster)
        var states = try parts.map { part in
            let empty = RestoredKeyspace(
                id: try RestoredKeyspace.id(named: part.name, replicas: part.replicas),
                point: RestoreCommand.Point(revision: .initial, compactRevision: .none),
                metadata: KeyspaceMetadata(),
                rowCount: 0, digest: LogicalDigest(), replicas: part.replicas)
            var state = Progress(
                keyspace: empty, identity: part.identity,
                changes: ExternalSorter(scratch: workspace.scratch))
            for (stated, sealed) in zip(manifest.keyspaces, details.keyspaces)
            where stated.identity == part.identity {
                (state.keyspace.point, state.keyspace.metadata) = (
                    stated.point ?? empty.point, sealed.metadata
                )
                (state.keyspace.rowCount, state.keyspace.digest) = (stated.rowCount, sealed.digest)
                state.base = Base(packs: stated.packs, lastKeys: sealed.lastKeys)
            }
            return state
        }
        // An idle segment matters only for its metadata, which a later one supersedes.
        let wanted = plan.segments.enumerated().filter {
            $1.rowCount > 0 || $0 >= plan.segments.count - 3
        }.map(\.element)
        var segments = Prefetcher(wanted, bytes: \.uncompressedBytes) {
            try await Self.read($0, chain, identities)
        }
        var done = 0
        while let segment = try await segments.next() {
            for index in states.indices {
                try await apply(segment, to: &states[index], plan)
            }
            done += 1
            workspace.progress("reading the archive's segments", done, of: wanted.count)
        }
        for index in states.indices {
            var state = states[index]
            try await subtractExpunged(from: &state)
            let known = Set(state.keyspace.metadata.leases.map(\.id))
            let added = Dictionary(state.leased.values.map { ($0.id, $0) }) {
                $0.seconds > $1.seconds ? $0 : $1
            }
            let metadata = state.keyspace.metadata
            state.keyspace.metadata.leases =
                KeyspaceMetadata(
                    leases: metadata.leases + added.values.filter { !known.contains($0.id) }
                ).leases
            keyspaces.append(state.keyspace)
            bases.append(state.base)
            changes.append(state.changes)
            expunged.append(state.expunged)
        }
        guard !plan.segments.isEmpty else { return }
        let contents = keyspaces.map {
            ($0.id.isPlaced ? "\($0.id) " : "")
                + "\($0.point.revision) \($0.point.compactRevision) \($0.digest) \(Hex.encode($0.metadata.encoded))"
        }
        id = Hex.encode(try Crypto.sha256(([id] + contents).joined(separator: "\n").utf8))
    }

    private static func read(_ entry: Chain.Entry, _ chain: Chain, _ identities: [AgeIdentity])
        async throws -> Segment
    {
        let manifest = try await chain.manifest(of: entry)
        var segment = Segment(
            key: entry.key, manifest: manifest,
            details: try SealedDetails(opening: manifest, with: identities))
        for pack in manifest.packs where entry.uncompressedBytes <= prefetchedBytesMax {
            segment.prefetched[pack.key] = try await pack.rows(from: chain, with: identities)
        }
        return segment
    }

    private func apply(
        _ segment: Segment, to state: inout Progress, _ plan: RestorePlan
    ) async throws {
        guard
            let index = segment.manifest.keyspaces.firstIndex(where: {
                $0.identity == state.identity
            })
        else { return }
        let (stated, sealed) = (segment.manifest.keyspaces[index], segment.details.keyspaces[index])
        let before = state.keyspace.point.revision
        let lastRevision = plan.cutRevision.flatMap {
            $0.keyspace == state.keyspace.id ? $0.revision : nil
        }
        let leases = Dictionary(uniqueKeysWithValues: sealed.metadata.leases.map { ($0.id, $0) })
        var digest = LogicalDigest()
        for pack in stated.packs {
            var piece = segment.prefetched[pack.key] ?? []
            if piece.isEmpty { piece = try await pack.rows(from: chain, with: identities) }
            digest.add(rows: piece[...])
            var (rest, taken) = (piece[...], piece[..<0])
            while !rest.isEmpty {
                let row = try RowView(taking: &rest)
                guard row.modRevision > before else { continue }
                guard
                    lastRevision.map({ row.modRevision <= $0 })
                        ?? (row.microseconds <= plan.cutTime?.microseconds ?? .max)
                else { break }
                taken =
                    piece[
                        (taken.isEmpty ? row.encoded.startIndex : taken.startIndex)..<row.encoded
                            .endIndex]
                try state.changes.add(key: row.key, value: row.encoded)
                state.keyspace.point.revision = row.modRevision
                if !plan.keepsErased { state.expunged.note(row) }
                if row.lease != .none {
                    state.leased[Bytes(row.key)] =
                        leases[row.lease]
                        ?? Lease(
                            id: row.lease, seconds: Self.unknownLeaseSeconds, generation: .zero)
                } else if !state.leased.isEmpty {
                    state.leased[Bytes(row.key)] = nil
                }
            }
            state.keyspace.rowCount += state.keyspace.digest.add(rows: taken)
        }
        guard digest == sealed.digest else {
            throw BackupProblem(
                .digestMismatch, object: segment.key,
                "the rows of keyspace \(stated.name) do not have its state digest")
        }
        let (reached, known) = (
            state.keyspace.point.revision, state.keyspace.point.skippedRevisions
        )
        let crossed = (stated.point?.skippedRevisions.gaps ?? []).filter {
            known.end <= $0.point && $0.resumed <= reached
        }
        state.keyspace.point.skippedRevisions = SkippedRevisions(known.gaps + crossed) ?? known
        // The segment's metadata was read when it was made, which must be after the point and not after the target.
        guard stated.revision == state.keyspace.point.revision.rawValue,
            segment.manifest.covered > plan.point.covered,
            segment.manifest.created <= plan.cutTime ?? segment.manifest.created
        else { return }
        state.keyspace.metadata.retention = sealed.metadata.retention
        state.keyspace.metadata.holds = sealed.metadata.holds
        if sealed.hasAllLeases {
            (state.keyspace.metadata.leases, state.leased) = (sealed.metadata.leases, [:])
        }
        // The point's history is restored whole, so that its digest can be reproduced; retention then catches up.
        var point = state.keyspace.point
        let keepsAll = state.keyspace.id.retainsAllVersions
        let floor = point.historyFloor ?? (keepsAll ? .none : point.compactRevision)
        point.compactRevision = max(
            point.compactRevision, min(Revision(stated.compactRevision), point.revision))
        point.historyFloor = floor == (keepsAll ? .none : point.compactRevision) ? nil : floor
        state.keyspace.point = point
    }

    /// The count and digest must be known before the rows are consumed, so this reads the packs that may hold
    /// expunged keys one more time.
    private func subtractExpunged(from state: inout Progress) async throws {
        let expunged = state.expunged
        guard !expunged.isEmpty else { return }
        for pack in expunged.select(
            from: state.base.packs, lastKeys: state.base.lastKeys)
        {
            let rows = try await pack.rows(from: chain, with: identities)
            try expunged.subtract(rows[...], from: &state.keyspace)
        }
        let cursor = try state.changes.cursor()
        while let (_, row) = try cursor.next() { try expunged.subtract(row, from: &state.keyspace) }
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        guard let index = keyspaces.firstIndex(where: { $0.id == keyspace }) else {
            throw BackupProblem(.missing, "the backup holds no keyspace \(keyspace)")
        }
        return try rows(at: index, skippingThrough: key)
    }

    /// - Parameter index: of `keyspaces`.
    func rows(at index: Int, skippingThrough key: Bytes? = nil) throws -> any RowStream {
        let skipped = bases[index].lastKeys.prefix { last in
            key.map { !$0.lexicographicallyPrecedes(last) } ?? false
        }
        let packs = Prefetcher(
            Array(bases[index].packs.dropFirst(skipped.count)),
            bytes: \.uncompressedBytes
        ) {
            [chain, identities] in try await $0.rows(from: chain, with: identities)
        }
        return try MergedRows(
            packs: packs, changes: try changes[index].cursor(), without: expunged[index])
    }
}

extension Pack {
    /// - Returns: bytes that consist of `rowCount` rows.
    fileprivate func rows(from chain: Chain, with identities: [AgeIdentity]) async throws -> Bytes {
        let file = try await fetch(from: chain.store)
        return try await offload {
            let rows = try open(file, with: identities)
            var (rest, count) = (rows[...], 0)
            while !rest.isEmpty, (try? RowView(taking: &rest)) != nil { count += 1 }
            guard rest.isEmpty, count == rowCount else {
                throw BackupProblem(
                    .malformed, object: key,
                    "does not hold the \(rowCount) rows that its manifest states")
            }
            return rows
        }
    }
}

/// A point's rows with later changes, both in key order. For the same key, the point's rows come first.
final class MergedRows: RowStream {
    private static let pieceBytes = 1 << 20

    private var packs: Prefetcher<Pack, Bytes>?
    private let changes: ExternalSorter.Cursor
    private let expunged: ExpungedKeys
    private var change: ExternalSorter.Entry?
    private var rest: ArraySlice<UInt8> = []

    init(
        packs: Prefetcher<Pack, Bytes>?, changes: ExternalSorter.Cursor,
        without expunged: ExpungedKeys = ExpungedKeys()
    ) throws {
        self.expunged = expunged
        self.packs = packs
        self.changes = changes
        change = try changes.next()
    }

    func next() async throws -> Bytes? {
        var piece: Bytes = []
        piece.reserveCapacity(Self.pieceBytes + (64 << 10))
        while piece.count < Self.pieceBytes {
            if rest.isEmpty {
                rest = []
                rest = try await packs?.next()?[...] ?? []
            }
            var remainder = rest
            let row = remainder.isEmpty ? nil : try RowView(taking: &remainder)
            if let (key, value) = change, row.map({ compareBytes(key, $0.key) < 0 }) ?? true {
                var encoded = value
                if try expunged.isEmpty || !expunged.erases(RowView(taking: &encoded)) {
                    piece += value
                }
                change = try changes.next()
            } else if let row {
                if !expunged.erases(row) { piece += row.encoded }
                rest = remainder
            } else {
                break
            }
        }
        return piece.isEmpty ? nil : piece
    }
}
