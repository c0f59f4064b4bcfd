import AccessModel
import BackupRepository
import FHIRCore
import FHIRSearch
import Foundation
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import SpineClient
import StoreAPI
import Synchronization
import WireProtocol

/// The rows of a new FHIR base, sorted from checked resources (docs/formats/fhir-records.md, "First load").
///
/// Call `add` from any threads, then `finish`, then restore it. The rows depend only on the batches, the actor and `start`.
package final class FirstLoad: RestoreSource, Sendable {
    package typealias Resource = (put: PutRequest, filing: Filing, file: String, line: Int)
    package typealias Rejection = ((file: String, line: Int), String) throws -> Void

    private struct State {
        var keyspaces: [RestoredKeyspace]
        var resources = 0
        var batches = 0
        var lastKey: Bytes = []
    }

    /// Revisions stay this far behind the time, so that the activation can jump to a leader's slower clock.
    private static let revisionLag: Int64 = 1_000_000
    private static let markersPerRevision = 1_000

    private let start: UInt64
    private let actor: String?
    private let level: ClusterLevel
    private let layout: PartitionLayout?
    /// One for each partition.
    private let sorters: [SharedSorter]
    /// Markers and the labels of Binaries, which many resources may need. Each key follows the index of its partition.
    private let markers: SharedSorter
    private let checks: LoadChecks
    private let workspace: Workspace
    private let state: Mutex<State>

    package var cluster: ClusterID? { nil }
    package var policy: Policy? { nil }
    package var settings: ClusterSettings? { nil }
    package var keyspaces: [RestoredKeyspace] { state.withLock { $0.keyspaces } }
    package var resourceCount: Int { state.withLock { $0.resources } }
    package var id: String {
        keyspaces.map { "\($0.digest)" }.joined() + "\(RestoreProgress.loadSuffix)\(start)"
    }

    /// - Returns: when the base's interrupted load began; nil if there is none.
    /// - Throws: if the base exists and serves.
    package static func interruptedStart(of base: KeyspaceID, in client: SpineClient) async throws
        -> UInt64?
    {
        let found = try await InterruptedRestore(in: client, only: base)
        guard found.parts.isEmpty || !found.unfinished.isEmpty else {
            throw BackupProblem(
                .refused,
                "\(base) exists already, and a load creates its base; use `spinectl fhir import`, or another name"
            )
        }
        return found.parts.compactMap { $0.state.progress.loadStart }.first
    }

    /// - Parameter map: nil for a plain base.
    /// - Parameter start: by the cluster's clock, in microseconds since 1970.
    package init(
        _ base: KeyspaceID, map: ShardMap?, replicas: Int, start: UInt64,
        rules: Spine_V1_LoadRules, level: ClusterLevel, workspace: Workspace
    ) {
        let groups: [KeyspaceID] = map?.groups ?? [base]
        let cores = ProcessInfo.processInfo.activeProcessorCount
        // Sorting is a small part of a thread's work, and each lane shortens the runs.
        let lanes = min(1 + cores / 2, 16)
        (self.start, self.level, self.workspace) = (start, level, workspace)
        actor = rules.actor.isEmpty ? nil : rules.actor
        layout = map.map { _ in PartitionLayout(count: groups.count) }
        sorters = groups.map { _ in
            SharedSorter(
                scratch: workspace.scratch, lanes: max(1, lanes / groups.count),
                memoryBytes: (512 << 20) / groups.count)
        }
        markers = SharedSorter(scratch: workspace.scratch, lanes: lanes, memoryBytes: 64 << 20)
        checks = LoadChecks(
            checksReferences: rules.referentialIntegrity, lanes: lanes, workspace: workspace)
        // As for a re-created keyspace: no version id of an earlier base with this name is used again.
        let first = Self.revision(at: start)
        let point = RestoreCommand.Point(
            revision: first, compactRevision: .none,
            skippedRevisions: SkippedRevisions([.init(point: .initial, resumed: first)]) ?? .none)
        var metadata = KeyspaceMetadata()
        metadata.shardMap = map
        state = Mutex(
            State(
                keyspaces: groups.map {
                    RestoredKeyspace(
                        id: $0, point: point, metadata: metadata, rowCount: 0,
                        digest: LogicalDigest(), replicas: replicas)
                }))
    }

    /// - Parameter batch: a number that no other call has. The resources share a revision, as in a transaction.
    package func add(_ resources: [Resource], batch: Int) throws {
        var puts = [[PutRequest]](repeating: [], count: sorters.count)
        var needed: [SharedSorter.Entry] = []
        for (put, filing, _, _) in resources {
            // The base's migration stores the rest. Until then, reads miss the links that the index lacks.
            if level >= .six, filing.wholeLabel != .unrestricted {
                for id in Set(filing.binaryLinks.map(\.id)).subtracting(
                    filing.label == .unrestricted ? [] : filing.indexedBinaries)
                {
                    needed.append(
                        ([UInt8((layout?.home(of: id) ?? 1) - 1)] + BinaryProtection.key(id), []))
                }
            }
            guard let layout else {
                puts[0].append(put)
                continue
            }
            let (directory, names) = (layout.directory(of: put.key), filing.routing)
            let patient = directory.isFixed || names.patients.count > 1 ? nil : names.patients.first
            let partition = patient.map(layout.home(of:)) ?? directory.partition
            puts[partition - 1].append(put)
            if partition != directory.partition {
                puts[directory.partition - 1].append(
                    PutRequest(
                        key: PartitionLayout.claimKey(put.key), value: Bytes("\(partition)".utf8)))
            }
            for marker in layout.markers(of: names.all, type: filing.type, in: partition) {
                needed.append(([UInt8(marker.partition - 1)] + marker.key, []))
            }
        }
        for index in puts.indices { try store(puts[index], in: index, batch: batch) }
        try markers.add(needed)
        try checks.add(resources)
        state.withLock { $0.resources += resources.count }
        workspace.progress("reading and sorting resources", resourceCount, of: 0)
    }

    /// Checks the resources against each other, and completes the directory of a partitioned base.
    package func finish(_ reject: Rejection) throws {
        try checks.checkKeys(of: resourceCount, reject)
        try checks.checkMerges(reject)
        let (cursor, first) = (try markers.cursor(), state.withLock { $0.batches })
        var next = try cursor.next()?.key
        for index in sorters.indices {
            var (puts, batch) = ([PutRequest](), first)
            while let key = next, key.first == UInt8(index) {
                let own: Bytes = Bytes(key.dropFirst())
                let id = String(
                    decoding: own.dropFirst(BinaryProtection.prefix.count), as: UTF8.self)
                puts.append(
                    own.starts(with: BinaryProtection.prefix)
                        ? BinaryProtection(isOwned: true, label: .restricted).put(id)
                        : PutRequest(key: own, value: []))
                while next == key { next = try cursor.next()?.key }
                guard puts.count == Self.markersPerRevision else { continue }
                try store(puts, in: index, batch: batch)
                (puts, batch) = ([], batch + 1)
                workspace.progress("linking partitions", index, of: sorters.count)
            }
            try store(puts, in: index, batch: batch)
        }
    }

    private func store(_ puts: [PutRequest], in index: Int, batch: Int) throws {
        guard !puts.isEmpty else { return }
        let time = HybridTimestamp(microseconds: start + UInt64(batch) + 1)
        let revision = Self.revision(at: time.microseconds)
        var (rows, all) = ([SharedSorter.Entry](), Bytes())
        for put in puts {
            let record = RecordModel.Record(
                key: put.key, value: put.value, createRevision: revision, modRevision: revision,
                version: 1, timestamp: time, terms: put.terms, checksum: put.checksum)
            let row = VersionRow.encode(
                RecordModel.RecordVersion(
                    key: put.key, modRevision: revision, subRevision: UInt32(rows.count),
                    timestamp: time, kind: .put(record), actor: actor))
            rows.append((put.key, row))
            all += row
        }
        var digest = LogicalDigest()
        let count = digest.add(rows: all[...])
        try sorters[index].add(rows)
        let last = puts.map(\.key).max { $0.lexicographicallyPrecedes($1) } ?? []
        state.withLock {
            if $0.lastKey.lexicographicallyPrecedes(last) { $0.lastKey = last }
            $0.batches = max($0.batches, batch + 1)
            $0.keyspaces[index].rowCount += count
            $0.keyspaces[index].digest.add(digest)
            $0.keyspaces[index].point.revision = max($0.keyspaces[index].point.revision, revision)
        }
    }

    private static func revision(at microseconds: UInt64) -> Revision {
        Revision(Int64(clamping: microseconds) - revisionLag)
    }

    package func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream
    {
        guard let index = keyspaces.firstIndex(where: { $0.id == keyspace }) else {
            throw BackupProblem(.missing, "the load has no keyspace \(keyspace)")
        }
        // The builder looks for SearchParameters first, which need not cost a pass over all Patients.
        let isBeyond = state.withLock { $0.lastKey }.lexicographicallyPrecedes(key ?? [])
        return try MergedRows(
            nil, changes: isBeyond ? ExternalSorter.cursor(merging: []) : sorters[index].cursor())
    }
}
