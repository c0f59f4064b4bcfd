import AccessModel
import BackupRepository
import MultiRaft
import Primitives
import RecordModel
import RecoveryRepository
import SnapshotArchive
import StoreAPI

/// What a restore must produce in one keyspace.
package struct RestoredKeyspace: Sendable {
    package var id: KeyspaceID
    package var point: RestoreCommand.Point
    package var metadata: KeyspaceMetadata
    package var rowCount: UInt64
    package var digest: LogicalDigest
    /// Of a created keyspace: how many it is to have.
    package var replicas: Int?
    /// The versions up to this revision came with a restore after the recovery point. They are no changes of this keyspace.
    package var restoredThrough = Revision.none
    /// They are included in `rowCount` and `digest`.
    package var holds = HoldRows()
    /// Its rows are not in `rowCount` and `digest`.
    package var omission: Omission?
    /// The archived changes include versions of transactions across groups.
    package var hasLaterTransactions = false
    /// The derived index of the point that the rows start from.
    package var index: ArchivedIndex?

    /// It waited for its own restore when it was backed up.
    package var isClosed: Bool { metadata.isClosed }

    /// Tells the shards of a deleted keyspace from those of a later one with its name.
    package var family: String { metadata.shardMap?.identity ?? id.whole.name }

    /// The same group without rows, history, leases or a chosen retention.
    package var emptied: RestoredKeyspace {
        var empty = RestoredKeyspace(
            id: id, point: RestoreCommand.Point(revision: .initial, compactRevision: .none),
            metadata: KeyspaceMetadata(), rowCount: 0, digest: LogicalDigest(), replicas: replicas)
        var map: ShardMap? = metadata.shardMap
        for index in (map?.shards ?? []).indices { map?.shards[index].origins = [] }
        empty.metadata.shardMap = map
        return empty
    }

    package static func id(named name: String, replicas: Int?) throws(BackupProblem) -> KeyspaceID {
        guard let id = KeyspaceID(nameOrShard: name), id != .system,
            replicas.map(Placement.replicaCounts.contains) ?? true, id.isPlaced == (replicas != nil)
        else {
            throw BackupProblem(
                .refused, "the backup holds keyspace \(name), which this release cannot restore")
        }
        return id
    }
}

/// Whole rows in key order, the versions of a key from the oldest on. The pieces are the same at every reading.
package protocol RowStream: AnyObject {
    /// nil after the last piece.
    func next() async throws -> Bytes?
    /// As `next`, for a reader that cuts the rows itself. A piece may be as large as a pack.
    func nextOfAnySize() async throws -> Bytes?
}

extension RowStream {
    package func nextOfAnySize() async throws -> Bytes? { try await next() }
}

/// The state of a cluster at one moment: from a repository, a version 1 point or an etcd snapshot.
package protocol RestoreSource: AnyObject {
    /// The same for the same contents, so that an interrupted restore is found again.
    var id: String { get }
    /// nil if the source is no Spine cluster.
    var cluster: ClusterID? { get }
    var keyspaces: [RestoredKeyspace] { get }
    /// Users and roles; nil if the source had no authentication.
    var policy: Policy? { get }
    /// nil if the restore concerns only its own keyspaces, and leaves the rest of the cluster as it is.
    var settings: ClusterSettings? { get }

    /// - Parameter key: the stream may leave out some rows of the keys up to this one.
    func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    /// The rows that a standby at this revision lacks, in key order.
    func changes(of keyspace: KeyspaceID, after revision: Revision) throws -> any RowStream
}

extension RestoreSource {
    package func changes(of keyspace: KeyspaceID, after revision: Revision) throws -> any RowStream
    {
        KeptRows(try rows(of: keyspace, skippingThrough: nil)) { $0.modRevision > revision }
    }

    /// Of the sharded keyspaces, by name. They may have shards that the source lacks.
    package func shardMaps() throws(BackupProblem) -> [ShardMap] {
        let shards = Dictionary(grouping: keyspaces.filter(\.id.isShard), by: \.family)
        return try shards.sorted { $0.key < $1.key }.map { _, parts throws(BackupProblem) in
            let name = parts[0].id.whole.name
            let stated = parts[0].metadata.shardMap
            let ids = Set(parts.map(\.id))
            if let stated, stated.isPartitionedBase,
                let missing = stated.groups.first(where: { !ids.contains($0) })
            {
                throw BackupProblem(
                    .missing,
                    "the backup lacks partition \(missing), so \(name) would be incomplete; choose the other keyspaces with --keyspace, and restore \(name) from another backup"
                )
            }
            guard var map = stated?.settled, ids.isSubset(of: map.groups),
                let replicas = parts[0].replicas
            else {
                throw BackupProblem(
                    .refused, "the backup's shards of keyspace \(name) do not fit its shard map")
            }
            // The count may have changed since the map was stated, or between two shards of one backup.
            map.replicas = replicas
            return map
        }
    }
}

/// A `RowStream`, row by row.
package final class RowCursor {
    private let stream: (any RowStream)?
    private var rest: ArraySlice<UInt8> = []

    package init(_ stream: (any RowStream)?) { self.stream = stream }

    /// Empty if the source lacks the keyspace.
    package init(_ source: any RestoreSource, _ keyspace: KeyspaceID) throws {
        let exists = source.keyspaces.contains { $0.id == keyspace }
        stream = exists ? try source.rows(of: keyspace, skippingThrough: nil) : nil
    }

    package func next() async throws -> RowView? {
        while rest.isEmpty {
            guard let piece = try await stream?.next() else { return nil }
            rest = piece[...]
        }
        return try RowView(taking: &rest)
    }

    /// Calls `body` with each version of the next key.
    ///
    /// - Returns: the newest version; nil after the last key.
    package func nextKey(_ body: (RowView) throws -> Void = { _ in }) async throws -> RowView? {
        var newest: RowView?
        while true {
            var row = ahead
            if row == nil { row = try await next() }
            ahead = nil
            guard let row else { return newest }
            guard newest == nil || newest?.key == row.key else {
                ahead = row
                return newest
            }
            try body(row)
            newest = row
        }
    }

    private var ahead: RowView?
}

/// A clear-text recovery point of format version 1.
package final class DirectorySource: RestoreSource {
    private final class Stream: RowStream {
        var chunks: RowChunks

        init(_ chunks: RowChunks) { self.chunks = chunks }
        func next() throws -> Bytes? { try chunks.next()?.rows }
    }

    private let reader: ArchiveReader
    package private(set) var keyspaces: [RestoredKeyspace]
    package let policy: Policy?
    package let settings: ClusterSettings?

    package init(_ reader: ArchiveReader) throws(BackupProblem) {
        self.reader = reader
        settings = try ClusterSettings(
            archived: reader.settings.map { String(decoding: $0, as: UTF8.self) },
            in: "the recovery point")
        policy = try reader.policy.map { bytes throws(BackupProblem) in
            try Policy(archived: bytes, in: "the recovery point")
        }
        keyspaces = try reader.manifest.keyspaces.map { keyspace throws(BackupProblem) in
            RestoredKeyspace(
                id: try RestoredKeyspace.id(named: keyspace.name, replicas: keyspace.replicas),
                point: RestoreCommand.Point(
                    revision: keyspace.revision, compactRevision: keyspace.compactRevision,
                    historyFloor: keyspace.historyFloor, skippedRevisions: keyspace.skippedRevisions
                ),
                metadata: keyspace.metadata, rowCount: keyspace.rowCount, digest: keyspace.digest,
                replicas: keyspace.replicas, index: ArchivedIndex(of: keyspace, in: reader))
        }
    }

    /// Shards with different timestamps were not cut at one moment, as in a point from one member.
    package func leaveOutPartialTransactions(_ workspace: Workspace) async throws {
        let families = Dictionary(grouping: keyspaces.indices.filter { keyspaces[$0].id.isShard }) {
            keyspaces[$0].family
        }
        for indices in families.values {
            let shards = indices.map { keyspaces[$0] }
            guard
                shards.count == 1
                    || Set(indices.map { reader.manifest.keyspaces[$0].timestamp }).count > 1
            else { continue }
            let omission = try await TransactionCheck().run(
                on: shards, scratch: workspace.scratch, warn: workspace.warn
            ) {
                Stream(try reader.rows(of: shards[$0].id.name))
            }
            for (index, shard) in zip(indices, shards) {
                keyspaces[index] =
                    try await omission?.applied(
                        to: shard, Stream(try reader.rows(of: shard.id.name))) ?? shard
            }
        }
    }

    package var id: String {
        "\(reader.manifestDigest)" + (keyspaces.contains { $0.omission != nil } ? "-whole" : "")
    }
    package var cluster: ClusterID? { reader.manifest.clusterID }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        let rows = Stream(try reader.rows(of: keyspace.name))
        return keyspaces.first { $0.id == keyspace }?.kept(of: rows) ?? rows
    }
}
