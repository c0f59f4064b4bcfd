import AccessModel
import BackupRepository
import Cryptography
import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore
import StoreAPI

/// A backup with recovery holds among its rows, so that no group can serve without them.
///
/// A digest is a sum over rows. The expected one is the backup's plus the holds', so the backup's rows are still verified.
package final class SourceWithHolds: RestoreSource {
    /// The holds join the group's last revision, above any real sub-revision. The source may have issued the next revision.
    private static let firstSubRevision: UInt32 = 1 << 30

    private let source: any RestoreSource
    private let scratch: String
    /// Of the rows that are added to an empty group.
    private let firstRevision: Revision
    private var added: [KeyspaceID: ExternalSorter] = [:]
    package let id: String
    package private(set) var keyspaces: [RestoredKeyspace]
    package var cluster: ClusterID? { source.cluster }
    package var policy: Policy? { source.policy }
    package var settings: ClusterSettings? { source.settings }

    /// - Parameters:
    ///   - time: the moment that is restored.
    ///   - groups: the names of all that the restore fills, if the source is one member's share.
    package init(
        _ source: any RestoreSource, at time: UTCTime, holding holds: LaterHolds,
        groups: [String] = [], workspace: Workspace
    ) async throws {
        (self.source, keyspaces, scratch) = (source, source.keyspaces, workspace.scratch)
        // The source may have issued revision 2, and a client that has it must be told.
        firstRevision = max(Revision.initial.next, Revision(Int64(clamping: time.microseconds)))
        id =
            try holds.fingerprint.map {
                Hex.encode(try Crypto.sha256("\(source.id)\nholds \($0)".utf8)) + holds.idSuffix
            } ?? source.id
        let indices = Dictionary(keyspaces.indices.map { (source.keyspaces[$0].id, $0) }) { $1 }
        var (current, absent) = (Int?.none, [String: Int]())
        var marked: Set<KeyspaceID> = []
        let maps = keyspaces.compactMap(\.metadata.shardMap).filter(\.isPartitionedBase)
        try holds.forEach(storedUnder: maps, scratch: workspace.scratch) { group, hold in
            if hold.mark != nil { marked.insert(group.whole) }
            guard let index = indices[group] else {
                if !groups.contains(group.name) { absent[group.whole.name, default: 0] += 1 }
                return
            }
            if index != current {
                // Frees the last sorter's memory.
                _ = try current.flatMap { added[keyspaces[$0].id] }?.cursor()
                current = index
            }
            try add(hold.key, hold.value, to: index, at: time, over: nil)
            if hold.mark == nil {
                keyspaces[index].holds.count += 1
            } else {
                keyspaces[index].holds.marks += 1
            }
        }
        let names = Set(groups + keyspaces.map(\.id.name))
        for index in keyspaces.indices {
            let group = keyspaces[index].id
            // A read may not reach its patient's partition, so every partition tells it to look there.
            if keyspaces[index].holds.rows > 0
                || !keyspaces[index].isClosed && marked.contains(group.whole)
                    && !maps.contains(where: { $0.keyspace == group })
            {
                let last = try await lastVersions(under: RecoveryHold.marker, in: group)
                try add(
                    RecoveryHold.marker, [], to: index, at: time, over: last[RecoveryHold.marker])
            }
            try await close(
                holds.blocks.rows(for: group, among: names), in: index, at: time, workspace)
            if !holds.revocations.isEmpty, !keyspaces[index].isClosed,
                group.whole.name == (settings ?? ClusterSettings())[.epsBase],
                !group.isShard || group == group.whole.shard(1)
            {
                let stored = try await lastVersions(under: Revocation.keyPrefix, in: group)
                for (key, value) in holds.revocations.rows
                where stored[key]?.content?.value != value {
                    try add(key, value, to: index, at: time, over: stored[key])
                }
            }
            _ = try added[group]?.cursor()
        }
        for (name, count) in absent.sorted(by: { $0.key < $1.key }) {
            workspace.warn(
                "\(count) holds and marks for writes to \(name) are left out, so those writes get NO hold, because that base or partition did not exist at the restore point; see `spinectl backup impact`"
            )
        }
    }

    /// Adds the blocks of NHS numbers that the backup lacks.
    private func close(
        _ blocks: [(key: Bytes, value: Bytes)], in index: Int, at time: UTCTime,
        _ workspace: Workspace
    ) async throws {
        guard !blocks.isEmpty, !keyspaces[index].isClosed else { return }
        let stored = try await lastVersions(
            under: ReplayedRecords.blockPrefix, in: keyspaces[index].id)
        let missing = blocks.filter { stored[$0.key]?.content == nil }
        let free: Int = max(0, NumberBlock.countMax - stored.values.compactMap(\.content).count)
        if missing.count > free { workspace.warn(LaterHolds.tooManyBlocks) }
        for (key, value) in missing.prefix(free) {
            try add(key, value, to: index, at: time, over: stored[key])
        }
    }

    /// The backup's last version of each key that has the prefix.
    private func lastVersions(under prefix: Bytes, in group: KeyspaceID) async throws
        -> [Bytes: RecordVersion]
    {
        let rows = RowCursor(try source.rows(of: group, skippingThrough: Bytes(prefix.dropLast())))
        var found: [Bytes: RecordVersion] = [:]
        while let row = try await rows.nextKey() {
            if row.key.starts(with: prefix) {
                found[Bytes(row.key)] = try row.decoded()
            } else if compareBytes(row.key, prefix[...]) > 0 {
                break
            }
        }
        return found
    }

    private func add(
        _ key: Bytes, _ value: Bytes, to index: Int, at time: UTCTime, over last: RecordVersion?
    ) throws {
        if keyspaces[index].point.revision == .initial {
            keyspaces[index].point.revision = firstRevision
            if firstRevision > Revision.initial.next {
                keyspaces[index].point.skippedRevisions = SkippedRevisions(before: firstRevision)
            }
            keyspaces[index].holds.movesRevision = true
        }
        let revision = keyspaces[index].point.revision
        let record = Record(
            key: key, value: value, createRevision: last?.content?.createRevision ?? revision,
            modRevision: revision, version: (last?.content?.version ?? 0) + 1,
            timestamp: max(
                HybridTimestamp(microseconds: time.microseconds), last?.timestamp ?? .zero))
        let row = VersionRow.encode(
            RecordVersion(
                record, subRevision: Self.firstSubRevision + UInt32(keyspaces[index].holds.rows)))
        let sorter = added[keyspaces[index].id] ?? ExternalSorter(scratch: scratch)
        added[keyspaces[index].id] = sorter
        try sorter.add(key: key[...], value: row[...])
        keyspaces[index].holds.rows += 1
        keyspaces[index].rowCount += 1
        keyspaces[index].digest.add(row: row[...])
        keyspaces[index].holds.digest.add(row: row[...])
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        let rows = try source.rows(of: keyspace, skippingThrough: key)
        guard let holds = added[keyspace] else { return rows }
        return try MergedRows(rows, changes: try holds.cursor())
    }

    package func changes(of keyspace: KeyspaceID, after revision: Revision) throws -> any RowStream
    {
        let rows: any RowStream = try source.changes(of: keyspace, after: revision)
        return try added[keyspace].map { try MergedRows(rows, changes: try $0.cursor()) } ?? rows
    }
}
