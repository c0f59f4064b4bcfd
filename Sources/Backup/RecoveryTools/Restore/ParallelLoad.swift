import BackupRepository
import FHIRSearch
import Foundation
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Threading

/// Fills the engine of an offline restore. One task reads the source, and each core ingests, checks and indexes a batch.
final class ParallelLoad {
    /// Each job holds a batch and a sorter's memory.
    private static let jobsMax = min(ProcessInfo.processInfo.activeProcessorCount + 1, 16)

    /// A group's rows of the other tables. Jobs are collected in order, so the running ones have different sorters.
    private struct Sorters: @unchecked Sendable {
        let all: [ExternalSorter]
    }

    private let source: any RestoreSource
    private let restoreID: String
    private let engine: any StorageEngine
    private let directory: RestoredDirectory
    private let batchBytes: Int
    private let workspace: Workspace
    private let meter: RestoreMeter
    /// Each waits for a job, and takes its result. Oldest first.
    private var jobs: [() async throws -> Void] = []

    init(
        _ source: any RestoreSource, as restoreID: String, into engine: any StorageEngine,
        of directory: RestoredDirectory, batchBytes: Int, _ workspace: Workspace
    ) {
        (self.source, self.restoreID, self.engine) = (source, restoreID, engine)
        (self.directory, self.batchBytes, self.workspace) = (directory, batchBytes, workspace)
        meter = RestoreMeter(source.keyspaces, workspace: workspace)
    }

    /// When it throws, nothing uses the engine any more.
    func run() async throws {
        // The closures refer to this object.
        defer { jobs = [] }
        try await TaskScope.run {
            for keyspace in source.keyspaces { try await load(keyspace) }
            try await collect(leaving: 0)
        }
    }

    private func collect(leaving count: Int) async throws {
        while jobs.count > count { try await jobs.removeFirst()() }
    }

    private func start<Value: Sendable>(
        _ work: @escaping @Sendable () throws -> Value, then take: @escaping (Value) throws -> Void
    ) {
        let task = TaskScope.spawn { try await offload(work) }
        jobs.append { try take(await task.value) }
    }

    private func load(_ keyspace: RestoredKeyspace) async throws {
        var loader = try ShardLoader(
            engine: engine, keyspace: keyspace.id, point: keyspace.point,
            metadata: keyspace.metadata)
        guard try !loader.isInstalled() else { return meter.resumed(keyspace.rowCount) }
        if keyspace.id.isFHIR, keyspace.rowCount > 0 {
            loader.index = Reindexing.index(restoring: try await searchParameters(of: keyspace.id))
        }
        let resumed = directory.checkpoint(of: keyspace.id)
        if resumed != nil {
            workspace.note("keyspace \(keyspace.id): resuming from the last checkpoint")
        }
        let batches = RowBatches(
            try source.rows(of: keyspace.id, skippingThrough: resumed), after: resumed,
            bytesTarget: batchBytes)
        let sorters = Sorters(
            all: (0..<Self.jobsMax).map { _ in
                ExternalSorter(scratch: workspace.scratch, memoryBytes: 16 << 20)
            })
        var (tally, number) = (ShardLoader.Tally(), 0)
        // The rows of an earlier run are only read back.
        var next =
            if let resumed { RowBatches.Batch?(.init(upper: resumed)) } else {
                try await batches.next()
            }
        while let batch = next {
            try Task.checkCancellation()
            start { [loader, meter, slot = number % Self.jobsMax] in
                try loader.ingest(batch.pieces, after: batch.lower)
                return try loader.readBack(
                    after: batch.lower, through: batch.upper, progress: meter.add
                ) {
                    try sorters.all[slot].add(key: $0[...], value: $1[...])
                }
            } then: { [directory, upper = batch.upper] in
                tally.append($0)
                try directory.setCheckpoint(upper, of: keyspace.id)
            }
            number += 1
            try await collect(leaving: Self.jobsMax - 1)
            do { next = try await batches.next() } catch {
                // The next run continues after the batches that were read.
                try await collect(leaving: 0)
                throw error
            }
        }
        jobs.append { [self] in try install(keyspace, loader, tally, sorters) }
        try await collect(leaving: Self.jobsMax - 1)
    }

    private func install(
        _ keyspace: RestoredKeyspace, _ loader: ShardLoader, _ found: ShardLoader.Tally,
        _ sorters: Sorters
    ) throws {
        guard found.rowCount == keyspace.rowCount, found.digest == keyspace.digest else {
            throw BackupProblem(
                .digestMismatch,
                "keyspace \(keyspace.id): \(found.rowCount) versions with digest \(found.digest) were restored, and the "
                    + "backup states \(keyspace.rowCount) with \(keyspace.digest); delete \(directory.path)"
            )
        }
        start { [restoreID, workspace] in
            for (key, value) in loader.stateRows(restoreID: restoreID, found) {
                try sorters.all[0].add(key: key[...], value: value[...])
            }
            let (cursor, total) = (
                try ExternalSorter.cursor(merging: sorters.all),
                sorters.all.reduce(0) { $0 + $1.count }
            )
            var done = 0
            try loader.install {
                done += 1
                if done % 4_096 == 0 {
                    workspace.progress("indexing \(keyspace.id)", done, of: total)
                }
                return try cursor.next().map { (Bytes($0.key), Bytes($0.value)) }
            }
        } then: {
        }
    }

    /// They decide the terms of all resources, so they are read first.
    private func searchParameters(of base: KeyspaceID) async throws -> [Record] {
        let prefix = Bytes("SearchParameter/".utf8)
        let cursor = RowCursor(try source.rows(of: base, skippingThrough: prefix))
        var records: [Record] = []
        while let newest = try await cursor.nextKey(),
            compareBytes(newest.key.prefix(prefix.count), prefix[...]) <= 0
        {
            if newest.key.starts(with: prefix), let record = try newest.record() {
                records.append(record)
            }
        }
        return records
    }
}
