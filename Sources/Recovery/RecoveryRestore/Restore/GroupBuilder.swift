import EarlierTerms
import BackupRepository
import Cryptography
import FHIRCore
import FHIRSearch
import Foundation
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import StoreAPI
import TimeZones

/// Begins the builds of a restore source's groups, and chooses the definition of each one's index. For one task.
package final class GroupBuilder {
    /// Of a group's archived entries, so many are derived again before it opens.
    private static let sampleDefault: UInt64 = 1_000

    let source: any RestoreSource
    let meter: RestoreMeter
    let workspace: Workspace
    private let level: ClusterLevel
    private let zoneName: String
    /// By the group that holds them.
    private var parameters: [KeyspaceID: [Record]] = [:]

    /// - Parameter settings: of the cluster that will serve the rows.
    /// - Parameter level: of that cluster.
    package init(
        _ source: any RestoreSource, settings: ClusterSettings?, level: ClusterLevel,
        meter: RestoreMeter, _ workspace: Workspace
    ) {
        (self.source, self.level, self.meter, self.workspace) = (source, level, meter, workspace)
        zoneName = (settings ?? ClusterSettings())[.timeZone]
    }

    /// The builds of different groups may run in parallel.
    ///
    /// - Parameter sample: replaces the size of the sample.
    /// - Parameter usesArchive: false once an audit has refused the point's index.
    package func begin(
        _ keyspace: RestoredKeyspace, sample: UInt64? = nil, usesArchive: Bool = true
    )
        async throws -> GroupBuild
    {
        var loader = try ShardLoader(keyspace)
        var archive: ArchivedIndex?
        if keyspace.id.isFHIR, keyspace.rowCount > 0 {
            let (index, use) = try await index(of: keyspace)
            (loader.index, loader.omitsRetiredTerms) = (index, level >= .six)
            if use == .usable, usesArchive { archive = keyspace.index }
            loader.index?.derivedAfter = archive?.revision ?? .none
            // A run that lacks the first pack must give the same state as one that has it.
            if use != .unsuitable {
                loader.index?.sample = .init(
                    try sample ?? Self.sampleSize(), of: keyspace.rowCount, by: try .random())
            }
        }
        return GroupBuild(
            keyspace, loader, archive: archive, source,
            // The ID covers the hashes of the packs, so their author cannot have known it.
            digestHash: { [salt = Bytes(source.id.utf8)] (entry: PackedRows.Raw) -> UInt64 in
                let input = Bytes(unsafeUninitializedCapacity: salt.count + entry.count) {
                    buffer, count in
                    let raw = UnsafeMutableRawBufferPointer(buffer)
                    salt.withUnsafeBytes { raw.copyMemory(from: $0) }
                    UnsafeMutableRawBufferPointer(rebasing: raw[salt.count...]).copyMemory(
                        from: entry)
                    count = salt.count + entry.count
                }
                return try Crypto.sha256(input).withUnsafeBytes {
                    $0.loadUnaligned(as: UInt64.self).littleEndian
                }
            }, meter, workspace)
    }

    private static func sampleSize() throws -> UInt64 {
        let name = "SPINE_INDEX_SAMPLE"
        guard let stated = ProcessInfo.processInfo.environment[name] else { return sampleDefault }
        guard let size = UInt64(stated) else {
            throw BackupProblem(
                .refused, "\(name) must be a number, not \(stated.debugDescription)")
        }
        return size
    }

    private enum ArchiveUse { case usable, unsuitable, unreadable }

    private func index(of keyspace: RestoredKeyspace) async throws -> (
        ShardLoader.Index, ArchiveUse
    ) {
        let parameters = try await searchParameters(for: keyspace)
        var use = ArchiveUse.unsuitable
        if let archive = keyspace.index, archive.packCount > 0 {
            let again =
                "keyspace \(keyspace.id): the point's search index is derived again, because"
            if let stated = try await archive.readOrWarn(
                0, of: keyspace.id, workspace, { $0.definition ?? [] })
            {
                if let index = index(matching: stated, parameters) { return (index, .usable) }
                workspace.note(
                    "\(again) it has other search parameters, another time zone or another extractor version"
                )
            } else {
                use = .unreadable
            }
        }
        let zone = LocalZone(named: zoneName)
        if zone == nil {
            workspace.warn(
                "this machine does not know the time zone \(zoneName), so the cluster will index \(keyspace.id) again"
            )
        }
        return (
            Reindexing.index(restoring: parameters ?? [], .nhs, zone: zone ?? .utc), use
        )
    }

    /// nil unless the archived definition gives the terms that the restored base needs.
    private func index(matching definition: Bytes, _ parameters: [Record]?) -> ShardLoader.Index? {
        guard let archived = IndexDefinition(decoding: definition, .nhs),
            archived.zone.name == zoneName
        else { return nil }
        // With the point's rules for the zone, machines with different zone databases build the same rows.
        let index =
            parameters.map { Reindexing.index(restoring: $0, .nhs, zone: archived.zone) }
            ?? Reindexing.index(of: archived)
        return index.generation == archived.generation ? index : nil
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
        try self.init(
            keyspace: keyspace.id, point: keyspace.point, metadata: keyspace.metadata,
            retiredTerms: .fhir)
    }
}
