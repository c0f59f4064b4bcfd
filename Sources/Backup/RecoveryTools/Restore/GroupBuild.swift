import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecordStore
import Threading

/// One group while `GroupBuilder` works on it: `start` each batch, collect the jobs, `check`, then read `sorted`.
final class GroupBuild {
    /// Each job holds a batch, its archived entries and a sorter's memory.
    static let jobsMax = min(ProcessInfo.processInfo.activeProcessorCount + 1, 16)

    /// The rows that are not in the order of the records' keys.
    struct Sorted: Sendable {
        fileprivate let group: KeyspaceID
        fileprivate let sorters: [ExternalSorter]
        fileprivate let workspace: Workspace

        func forEachPiece(
            bytesTarget: Int, _ body: (ExternalSorter.Cursor.Piece) async throws -> Void
        ) async throws {
            let cursor = try await offload { try ExternalSorter.cursor(merging: sorters) }
            let total = sorters.reduce(0) { $0 + $1.count }
            var done = 0
            while let piece = try await offload({ try cursor.nextPiece(bytesTarget: bytesTarget) })
            {
                try Task.checkCancellation()
                guard !piece.hasRepeats else {
                    throw RecordStoreError.inconsistent("two rows of the backup share one revision")
                }
                try await body(piece)
                done += piece.count
                workspace.progress("indexing \(group)", done, of: total)
            }
        }
    }

    let loader: ShardLoader
    private(set) var tally = ShardLoader.Tally()
    private let keyspace: RestoredKeyspace
    private var entries: ExternalSorter.Cursor?
    private let meter: RestoreMeter
    private let workspace: Workspace
    /// Jobs are collected in order, so the running ones have different sorters.
    private let sorters: [ExternalSorter]
    private var batches = 0

    init(
        _ keyspace: RestoredKeyspace, _ loader: ShardLoader, entries: ExternalSorter.Cursor?,
        _ meter: RestoreMeter, _ workspace: Workspace
    ) {
        (self.keyspace, self.loader, self.entries) = (keyspace, loader, entries)
        (self.meter, self.workspace) = (meter, workspace)
        // Longer runs keep the merge of a national base to one pass.
        let memoryBytes: Int = keyspace.rowCount < 1 << 22 ? 16 << 20 : 64 << 20
        sorters = (0..<Self.jobsMax).map { _ in
            ExternalSorter(scratch: workspace.scratch, memoryBytes: memoryBytes)
        }
    }

    /// Waits until another batch may start.
    ///
    /// - Parameter store: runs in the job once the batch has been checked, and may add rows to the job's sorter.
    func start<Value: Sendable>(
        _ batch: ShardLoader.Batch, in jobs: OrderedJobs,
        store: @escaping @Sendable (ExternalSorter) throws -> Value,
        then take: @escaping (Value) async throws -> Void
    ) async throws {
        try Task.checkCancellation()
        let archived = try entries?.entries(for: batch) ?? PackedRows()
        let sorter = sorters[batches % Self.jobsMax]
        batches += 1
        jobs.start { [loader, meter] () -> (ShardLoader.Tally, Value) in
            let found = try archived.findingEntries { entry in
                try loader.derive(batch, archived: entry, progress: meter.add) {
                    try sorter.add($0)
                }
            }
            return (found, try store(sorter))
        } then: { [self] found, value in
            tally.append(found)
            try await take(value)
        }
        try await jobs.collect(leaving: Self.jobsMax - 1)
    }

    /// - Parameter advice: ends the error message.
    func check(advice: String = "") throws {
        guard tally.rowCount == keyspace.rowCount, tally.digest == keyspace.digest else {
            throw BackupProblem(
                .digestMismatch,
                "keyspace \(keyspace.id): \(tally.rowCount) versions with digest \(tally.digest) were restored, and the "
                    + "backup states \(keyspace.rowCount) with \(keyspace.digest)\(advice)")
        }
        // This also deletes their scratch file.
        guard entries.take() != nil else { return }
        workspace.note(
            "keyspace \(keyspace.id): the point's search index covers \(tally.reused) of \(tally.records) records"
        )
    }

    func sorted(adding rows: [(Bytes, Bytes)]) throws -> Sorted {
        for (key, value) in rows { try sorters[0].add(key: key[...], value: value[...]) }
        return Sorted(group: keyspace.id, sorters: sorters, workspace: workspace)
    }
}
