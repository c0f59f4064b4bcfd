import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import Threading

/// Turns one group of a restore source into sorted engine rows. One task reads the source, and each core checks a batch.
///
/// The records come first, from `stream`, or by calling `start` for each batch and then `check`. The index is
/// built from what that pass has sorted (`GroupBuild+Index`). For one task at a time.
package final class GroupBuild: @unchecked Sendable {
    package typealias Emit = (PackedRows) async throws -> Void

    /// Each job holds a batch and a lane's memory.
    static let jobsMax = OrderedJobs.countMax
    static let pieceBytes = 1 << 20

    /// The sorters of one running job, as in `ShardLoader.Output`.
    struct Lane: Sendable {
        var tables: ExternalSorter
        let awaiting, entries, failed: ExternalSorter
        /// Only stores the runs of `ShardLoader.entryRows`.
        let postings: ExternalSorter

        func add(_ output: ShardLoader.Output) throws {
            try tables.add(output.tables)
            try awaiting.add(output.awaiting)
            try entries.add(output.entries)
            try failed.add(output.failed)
        }
    }

    let keyspace: RestoredKeyspace
    let loader: ShardLoader
    /// nil unless its entries may be used.
    package let archive: ArchivedIndex?
    let source: any RestoreSource
    /// For `ShardLoader.Entries.digest`.
    private(set) var digestHash: @Sendable (PackedRows.Raw) throws -> UInt64
    let workspace: Workspace
    /// Of the rows that one job sorts or merges. Longer runs keep the merge of a national base to one pass.
    let runBytes: Int
    private(set) var tally = ShardLoader.Tally()
    var lanes: [Lane]
    /// nil until the index has been prepared.
    var plan: IndexPlan?
    private let meter: RestoreMeter
    private var started = 0

    init(
        _ keyspace: RestoredKeyspace, _ loader: ShardLoader, archive: ArchivedIndex?,
        _ source: any RestoreSource,
        digestHash: @escaping @Sendable (PackedRows.Raw) throws -> UInt64, _ meter: RestoreMeter,
        _ workspace: Workspace
    ) {
        (self.keyspace, self.loader, self.archive, self.source) = (
            keyspace, loader, archive, source
        )
        (self.digestHash, self.meter, self.workspace) = (digestHash, meter, workspace)
        let bytes: Int = keyspace.rowCount < 1 << 22 ? 8 << 20 : 32 << 20
        func sorter(_ bytes: Int) -> ExternalSorter {
            ExternalSorter(scratch: workspace.scratch, memoryBytes: bytes)
        }
        runBytes = bytes
        lanes = (0..<Self.jobsMax).map { _ in
            Lane(
                tables: sorter(loader.index == nil ? 2 * bytes : bytes), awaiting: sorter(bytes),
                entries: sorter(bytes), failed: sorter(bytes),
                postings: sorter(0))
        }
    }

    /// Starts a job, and waits until another may start. Jobs are collected in order, so the running ones have different
    /// lanes.
    func run<Value: Sendable>(
        in jobs: OrderedJobs, _ work: @escaping @Sendable (Lane) throws -> Value,
        then take: @escaping (Value) async throws -> Void = { _ in }
    ) async throws {
        try Task.checkCancellation()
        let lane = lanes[started % Self.jobsMax]
        started += 1
        jobs.start({ try work(lane) }, then: take)
        try await jobs.collect(leaving: Self.jobsMax - 1)
    }

    /// - Parameter store: runs in the job once the batch has been checked, and may add engine rows to the sorter.
    package func start<Value: Sendable>(
        _ batch: ShardLoader.Batch, in jobs: OrderedJobs,
        store: @escaping @Sendable (ExternalSorter) throws -> Value,
        then take: @escaping (Value) async throws -> Void
    ) async throws {
        try await run(in: jobs) { [loader, meter] lane -> (ShardLoader.Tally, Value) in
            let found = try loader.derive(batch, progress: meter.add) {
                try lane.add($0)
            }
            return (found, try store(lane.tables))
        } then: { [self] found, value in
            tally.append(found)
            try await take(value)
        }
    }

    /// - Parameter advice: ends the error message.
    func check(advice: String = "") throws {
        guard tally.rowCount == keyspace.rowCount, tally.digest == keyspace.digest else {
            throw BackupProblem(
                .digestMismatch,
                "keyspace \(keyspace.id): \(tally.rowCount) versions with digest \(tally.digest) were restored, and the "
                    + "backup states \(keyspace.rowCount) with \(keyspace.digest)\(advice)")
        }
    }

    /// - Parameter key: leave out the keys up to this one.
    package func batches(after key: Bytes? = nil, bytesTarget: Int = 4 * pieceBytes) throws
        -> RowBatches
    {
        RowBatches(
            try source.rows(of: keyspace.id, skippingThrough: key), after: key,
            bytesTarget: bytesTarget)
    }

    /// Rows of the point's index have been emitted, and then refused by their audit.
    struct RefusedCopy: Error {}

    /// Emits the rows that a replica ingests, in ascending order. An unchanged index is emitted during its audit.
    ///
    /// - Throws: `RefusedCopy`, after which the receiver must drop all rows.
    func stream(to emit: @escaping Emit) async throws {
        // The replicas compare their receipts instead, which cover every row.
        digestHash = { _ in 0 }
        try await streamCurrent(to: emit)
        try add(
            loader.stateRows(restoreID: "", tally).filter { $0.0.first == Table.derived.rawValue })
        let sorted = try await cursor(of: lanes.map(\.tables))
        try await drain(sorted, through: loader.keyBeforeEntries, to: emit)
        var copied: Bytes?
        let plan = try await prepareIndex { rows in
            if !rows.bytes.isEmpty { copied = try rows.keys.last }
            try await emit(rows)
        }
        if plan.copiedDigest == nil {
            // The copy stops before the first entry that has to change, so the entries so far are those that follow here.
            if let copied, plan.entryPacks.isEmpty || !copied.starts(with: loader.keyBeforeEntries)
            {
                throw RefusedCopy()
            }
            _ = try await streamDerived(plan) { rows in
                guard let last = copied else { return try await emit(rows) }
                var rest = PackedRows()
                try rows.forEach { key, value in
                    guard last.lexicographicallyPrecedes(key) else { return }
                    rest.append(field: key)
                    rest.append(field: value)
                }
                guard !rest.bytes.isEmpty else { return }
                copied = nil
                try await emit(rest)
            }
        }
        try await drain(sorted, to: emit)
    }

    private func add(_ rows: [(Bytes, Bytes)]) throws {
        for (key, value) in rows { try lanes[0].tables.add(key: key[...], value: value[...]) }
    }

    /// After `check`: emits the sorted rows with the index, in ascending order.
    ///
    /// - Parameter skipCopied: runs in place of the entries and blocks, if `prepareIndex` has copied them.
    /// - Returns: the digest of the index's entries.
    func streamRest(
        adding rows: [(Bytes, Bytes)], to emit: @escaping Emit,
        skipCopied: () async throws -> Void = {}
    ) async throws -> UInt64 {
        try add(rows)
        let plan = try await prepareIndex()
        let sorted = try await cursor(of: lanes.map(\.tables))
        try await drain(sorted, through: loader.keyBeforeEntries, to: emit)
        let digest: UInt64
        if let copied = plan.copiedDigest {
            try await skipCopied()
            digest = copied
        } else {
            digest = try await streamDerived(plan, to: emit)
        }
        try await drain(sorted, to: emit)
        return digest
    }

    func cursor(of sorters: [ExternalSorter]) async throws -> ExternalSorter.Cursor {
        try await offload { try ExternalSorter.cursor(merging: sorters) }
    }

    func drain(_ cursor: ExternalSorter.Cursor, through last: Bytes? = nil, to emit: Emit)
        async throws
    {
        var count = 0
        while let piece = try await offload({
            try cursor.nextPiece(bytesTarget: Self.pieceBytes, through: last)
        }) {
            try Task.checkCancellation()
            guard !piece.hasRepeats else {
                throw RecordStoreError.inconsistent("two rows of the backup share one revision")
            }
            try await emit(piece.rows)
            count += piece.count
            workspace.progress("writing the sorted rows of \(keyspace.id)", count, of: 0)
        }
    }

    private func streamCurrent(to emit: @escaping Emit) async throws {
        try await OrderedJobs.run { jobs in
            let batches = try batches()
            while let batch = try await batches.next() {
                try await start(batch, in: jobs) { [loader] in
                    try Self.currentRows(of: batch, loader, history: $0)
                } then: {
                    for piece in $0 where !piece.bytes.isEmpty { try await emit(piece) }
                }
            }
        }
        try check()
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
}
