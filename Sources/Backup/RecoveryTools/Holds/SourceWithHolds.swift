import AccessModel
import BackupRepository
import Cryptography
import FHIRSearch
import Primitives
import RecordModel
import StoreAPI

/// The rows that `SourceWithHolds` has added to a group.
package struct HoldRows: Sendable {
    /// One more row is the marker.
    package var count = 0
    var digest = LogicalDigest()
    /// No row can have an empty group's revision, so the group moves on by one.
    var movesRevision = false
}

extension RestoredKeyspace {
    /// As the backup has it.
    package var withoutHolds: RestoredKeyspace {
        guard holds.count > 0 else { return self }
        var original = self
        original.rowCount -= UInt64(holds.count + 1)
        (original.digest, original.holds) = (digest.subtracting(holds.digest), HoldRows())
        if holds.movesRevision { original.point.revision = .initial }
        return original
    }
}

/// A backup with recovery holds among its rows, so that no group can serve without them.
///
/// A digest is a sum over rows. The expected one is the backup's plus the holds', so the backup's rows are still verified.
package final class SourceWithHolds: RestoreSource {
    /// The holds join the group's last revision, above any real sub-revision. The source may have issued the next revision.
    private static let firstSubRevision: UInt32 = 1 << 30

    private let source: any RestoreSource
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
        (self.source, keyspaces) = (source, source.keyspaces)
        id =
            try holds.fingerprint.map {
                Hex.encode(try Crypto.sha256("\(source.id)\nholds \($0)".utf8)) + holds.idSuffix
            } ?? source.id
        let indices = Dictionary(keyspaces.indices.map { (source.keyspaces[$0].id, $0) }) { $1 }
        var (current, absent) = (Int?.none, [String: Int]())
        let maps = keyspaces.compactMap(\.metadata.shardMap).filter(\.isPartitionedBase)
        try holds.forEach(storedUnder: maps, scratch: workspace.scratch) { group, hold in
            guard let index = indices[group] else {
                if !groups.contains(group.name) { absent[group.whole.name, default: 0] += 1 }
                return
            }
            if index != current {
                // Frees the last sorter's memory.
                _ = try current.flatMap { added[keyspaces[$0].id] }?.cursor()
                (current, added[group]) = (index, ExternalSorter(scratch: workspace.scratch))
            }
            try add(hold.key, hold.value, to: index, at: time, over: nil)
            keyspaces[index].holds.count += 1
        }
        for index in keyspaces.indices where keyspaces[index].holds.count > 0 {
            let group = keyspaces[index].id
            try add(RecoveryHold.marker, [], to: index, at: time, over: try await marker(in: group))
            _ = try added[group]?.cursor()
        }
        for (name, count) in absent.sorted(by: { $0.key < $1.key }) {
            workspace.warn(
                "\(count) protecting writes to \(name) get NO hold, because that base or partition did not exist at the restore point; see `spinectl backup impact`"
            )
        }
    }

    /// The last version that an earlier recovery has left.
    private func marker(in group: KeyspaceID) async throws -> RecordVersion? {
        let rows = RowCursor(try source.rows(of: group, skippingThrough: RecoveryHold.prefix))
        while let row = try await rows.nextKey() {
            let order = compareBytes(row.key, RecoveryHold.marker[...])
            if order >= 0 { return order == 0 ? try row.decoded() : nil }
        }
        return nil
    }

    private func add(
        _ key: Bytes, _ value: Bytes, to index: Int, at time: UTCTime, over last: RecordVersion?
    ) throws {
        if keyspaces[index].point.revision == .initial {
            keyspaces[index].point.revision = Revision.initial.next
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
                record, subRevision: Self.firstSubRevision + UInt32(keyspaces[index].holds.count)))
        try added[keyspaces[index].id]?.add(key: key[...], value: row[...])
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
}
