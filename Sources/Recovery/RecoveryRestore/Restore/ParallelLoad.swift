import BackupRepository
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository
import StorageEngine
import Threading

/// Fills the engine of an offline restore. Table files are written in parallel, and a group begins while earlier ones
/// get their sorted rows and their index.
final class ParallelLoad {
    /// Groups that are finished at once. Each has its own sorters' files and memory.
    private static let groupsMax = min(GroupBuild.jobsMax - 1, 4)

    /// Passes from the thread that has written the tables to the one that installs them.
    private struct Written: @unchecked Sendable { let tables: ShardLoader.Tables }

    private let builder: GroupBuilder
    private let restoreID: String
    private let engine: any StorageEngine
    private let directory: RestoredDirectory?
    private let batchBytes: Int
    /// These hold no batch, so the cores go on to later batches while the disk works.
    private let installations = OrderedJobs()
    private var finishing: [Task<Void, any Error>] = []

    /// - Parameter directory: keeps the checkpoints.
    init(
        _ source: any RestoreSource, as restoreID: String, into engine: any StorageEngine,
        of directory: RestoredDirectory?, batchBytes: Int, _ workspace: Workspace
    ) {
        (self.restoreID, self.engine) = (restoreID, engine)
        (self.directory, self.batchBytes) = (directory, batchBytes)
        builder = GroupBuilder(
            source, settings: source.settings, level: .latest,
            meter: RestoreMeter(source.keyspaces, workspace: workspace), workspace)
    }

    /// When it throws, nothing uses the engine any more.
    func run(_ keyspaces: [RestoredKeyspace]) async throws {
        try await OrderedJobs.run { jobs in
            for keyspace in keyspaces { try await load(keyspace, jobs) }
            try await settle(jobs)
        }
    }

    private func settle(_ jobs: OrderedJobs) async throws {
        try await jobs.collect(leaving: 0)
        try await installations.collect(leaving: 0)
        while !finishing.isEmpty { try await finishing.removeFirst().cancellableValue }
    }

    private func load(_ keyspace: RestoredKeyspace, _ jobs: OrderedJobs) async throws {
        guard try !ShardLoader(keyspace).isInstalled(in: engine) else {
            return builder.meter.resumed(keyspace.rowCount)
        }
        let build = try await builder.begin(keyspace)
        // Smaller batches spread a small base over the cores. A large one would get too many files.
        let bytes = keyspace.id.isFHIR && keyspace.rowCount < 1 << 20 ? batchBytes / 4 : batchBytes
        let resumed = directory?.checkpoint(of: keyspace.id)
        if let resumed {
            builder.workspace.note("keyspace \(keyspace.id): resuming from the last checkpoint")
            var last: Bytes?
            while let batch = try build.loader.readBack(
                from: engine, after: last, through: resumed, bytesTarget: bytes)
            {
                try await build.start(batch, in: jobs, store: { _ in }, then: {})
                last = batch.upper
            }
        }
        let batches = try build.batches(after: resumed, bytesTarget: bytes)
        while let batch = try await next(of: batches, jobs) {
            try await build.start(batch, in: jobs) { [loader = build.loader, engine] _ in
                Written(tables: try loader.write(batch, for: engine))
            } then: { [installations, directory, upper = batch.upper] written in
                installations.start({ try written.tables.install() }) {
                    try directory?.setCheckpoint(upper, of: keyspace.id)
                }
                try await installations.collect(leaving: GroupBuild.jobsMax - 1)
            }
        }
        jobs.append { [self] in
            try await installations.collect(leaving: 0)
            try build.check(advice: directory.map { "; delete \($0.path)" } ?? "")
            if finishing.count == Self.groupsMax {
                try await finishing.removeFirst().cancellableValue
            }
            finishing.append(
                TaskScope.spawn { [restoreID, engine] in
                    try await Self.finish(build, as: restoreID, in: engine, fileBytes: 2 * bytes)
                })
        }
        try await jobs.collect(leaving: GroupBuild.jobsMax - 1)
    }

    private func next(of batches: RowBatches, _ jobs: OrderedJobs) async throws -> ShardLoader
        .Batch?
    {
        do { return try await batches.next() } catch {
            // The next run continues after the batches that were read.
            try await settle(jobs)
            throw error
        }
    }

    /// - Parameter fileBytes: of the rows that one writer takes.
    private static func finish(
        _ build: GroupBuild, as restoreID: String, in engine: any StorageEngine, fileBytes: Int
    ) async throws {
        let loader = build.loader
        var (digest, copiedEnd) = (UInt64(0), loader.keyBeforeEntries)
        // If the audit refuses what it has copied, the ranges below replace that. The shard is not complete until then.
        try await OrderedJobs.run { jobs in
            let writer = RangeWriter(loader, engine, jobs, fileBytes: fileBytes)
            writer.lower = loader.keyBeforeEntries
            let plan = try await build.prepareIndex { try await writer.add($0) }
            guard plan.copiedDigest != nil, let end = try writer.end else { return }
            try await writer.install(below: end)
            copiedEnd = end
        }
        try await OrderedJobs.run { jobs in
            // After a copy few rows are left, and nothing else runs beside their first and last file.
            let isCopied: Bool = copiedEnd != loader.keyBeforeEntries
            let writer = RangeWriter(
                loader, engine, jobs, fileBytes: isCopied ? fileBytes / 4 : fileBytes)
            digest = try await build.streamRest(
                adding: loader.stateRows(restoreID: restoreID, build.tally),
                to: { try await writer.add($0) },
                skipCopied: {
                    try await writer.install(below: loader.keyBeforeEntries)
                    writer.lower = copiedEnd
                })
            try await writer.install(below: [0xFF])
        }
        let state = loader.stateRows(restoreID: restoreID, build.tally, entriesDigest: digest)
        try await offload { try loader.complete(state, in: engine) }
    }
}
