import BackupRepository
import FHIRCore
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import TimeZones

/// Turns the groups of a restore source into sorted engine rows. One task reads the source, and each core checks and
/// indexes a batch. `stream` gives the rows in order, and `ParallelLoad` puts them into an engine.
final class GroupBuilder {
    private static let pieceBytes = 1 << 20

    let source: any RestoreSource
    let meter: RestoreMeter
    let workspace: Workspace
    private let zoneName: String
    /// By the group that holds them.
    private var parameters: [KeyspaceID: [Record]] = [:]

    /// - Parameter settings: of the cluster that will serve the rows.
    init(
        _ source: any RestoreSource, settings: ClusterSettings?, meter: RestoreMeter,
        _ workspace: Workspace
    ) {
        (self.source, self.meter, self.workspace) = (source, meter, workspace)
        zoneName = (settings ?? ClusterSettings())[.timeZone]
    }

    /// Emits all rows of the group in ascending order. The pieces are the same at every run.
    ///
    /// - Parameter adding: gives further rows, above table `current`, once the count and digest have been checked.
    func stream(
        _ keyspace: RestoredKeyspace,
        adding: (ShardLoader, ShardLoader.Tally) throws -> [(Bytes, Bytes)],
        to emit: @escaping (PackedRows) async throws -> Void
    ) async throws {
        try await OrderedJobs.run { jobs in
            let build = try await begin(keyspace)
            let batches = RowBatches(
                try source.rows(of: keyspace.id, skippingThrough: nil), after: nil,
                bytesTarget: 4 * Self.pieceBytes)
            while let batch = try await batches.next() {
                try await build.start(batch, in: jobs) { [loader = build.loader] in
                    try Self.currentRows(of: batch, loader, history: $0)
                } then: {
                    for piece in $0 where !piece.bytes.isEmpty { try await emit(piece) }
                }
            }
            try await jobs.collect(leaving: 0)
            try build.check()
            try await build.sorted(adding: try adding(build.loader, build.tally))
                .forEachPiece(bytesTarget: Self.pieceBytes) { try await emit($0.rows) }
        }
    }

    private static func currentRows(
        of batch: ShardLoader.Batch, _ loader: ShardLoader, history: ExternalSorter
    ) throws -> [PackedRows] {
        var pieces = [PackedRows()]
        try loader.versionRows(of: batch) { key, value, isCurrent in
            guard isCurrent else { return try history.add(key: key[...], value: value[...]) }
            if pieces[pieces.count - 1].bytes.count >= pieceBytes { pieces.append(PackedRows()) }
            pieces[pieces.count - 1].append(key, value)
        }
        return pieces
    }

    /// Chooses the definition of the group's index, and reads the point's entries if they have it.
    func begin(_ keyspace: RestoredKeyspace) async throws -> GroupBuild {
        var loader = try ShardLoader(keyspace)
        guard keyspace.id.isFHIR, keyspace.rowCount > 0 else {
            return GroupBuild(keyspace, loader, entries: nil, meter, workspace)
        }
        let parameters = try await searchParameters(for: keyspace)
        let entries = try await keyspace.index?.entries(of: keyspace.id, workspace) { archived in
            guard archived.zone.name == zoneName, !archived.isOutdated(at: .latest) else {
                return false
            }
            // With the point's rules for the zone, machines with different zone databases build the same rows.
            loader.index =
                parameters.map { Reindexing.index(restoring: $0, zone: archived.zone) }
                ?? Reindexing.index(of: archived)
            return loader.index?.generation == archived.generation
        }
        if loader.index == nil {
            let zone = LocalZone(named: zoneName)
            if zone == nil {
                workspace.warn(
                    "this machine does not know the time zone \(zoneName), so the cluster will index \(keyspace.id) again"
                )
            }
            loader.index = Reindexing.index(restoring: parameters ?? [], zone: zone ?? .utc)
        }
        return GroupBuild(keyspace, loader, entries: entries, meter, workspace)
    }

    /// A partitioned base has them in its first partition; nil if the source lacks that.
    private func searchParameters(for keyspace: RestoredKeyspace) async throws -> [Record]? {
        let group = keyspace.metadata.shardMap?.groups.first ?? keyspace.id
        if let known = parameters[group] { return known }
        guard source.keyspaces.contains(where: { $0.id == group }) else { return nil }
        let prefix = Bytes("SearchParameter/".utf8)
        let batches = RowBatches(
            try source.rows(of: group, skippingThrough: prefix), after: prefix,
            bytesTarget: 64 << 10)
        var records: [Record] = []
        while let batch = try await batches.next() {
            try batch.forEach { key, row, isCurrent in
                if isCurrent, key.starts(with: prefix), let record = try row.record() {
                    records.append(record)
                }
            }
            if !batch.upper.starts(with: prefix) { break }
        }
        parameters[group] = records
        return records
    }
}

extension ShardLoader {
    init(_ keyspace: RestoredKeyspace) throws {
        try self.init(keyspace: keyspace.id, point: keyspace.point, metadata: keyspace.metadata)
    }
}
