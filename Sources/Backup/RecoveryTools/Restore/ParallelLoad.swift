import BackupRepository
import NodeRuntime
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Threading

/// Fills the engine of an offline restore. Table files are written in parallel, and a group begins while the one before
/// it is being finished.
struct ParallelLoad {
    /// One merge keeps about this many threads writing.
    private static let writersMax = min(GroupBuild.jobsMax - 1, 4)

    private let builder: GroupBuilder
    private let restoreID: String
    private let engine: any StorageEngine
    private let directory: RestoredDirectory?
    private let batchBytes: Int

    /// - Parameter directory: keeps the checkpoints.
    init(
        _ source: any RestoreSource, as restoreID: String, into engine: any StorageEngine,
        of directory: RestoredDirectory?, batchBytes: Int, _ workspace: Workspace
    ) {
        (self.restoreID, self.engine) = (restoreID, engine)
        (self.directory, self.batchBytes) = (directory, batchBytes)
        builder = GroupBuilder(
            source, settings: source.settings,
            meter: RestoreMeter(source.keyspaces, workspace: workspace), workspace)
    }

    /// When it throws, nothing uses the engine any more.
    func run(_ keyspaces: [RestoredKeyspace]) async throws {
        try await OrderedJobs.run { jobs in
            for keyspace in keyspaces { try await load(keyspace, jobs) }
        }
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
        let batches = RowBatches(
            try builder.source.rows(of: keyspace.id, skippingThrough: resumed), after: resumed,
            bytesTarget: bytes)
        while let batch = try await next(of: batches, jobs) {
            try await build.start(batch, in: jobs) { [loader = build.loader, engine] _ in
                try loader.ingest(batch, into: engine)
            } then: { [upper = batch.upper] in
                try directory?.setCheckpoint(upper, of: keyspace.id)
            }
        }
        jobs.append {
            let task = try finish(build)
            jobs.append { try await task.cancellableValue }
        }
        try await jobs.collect(leaving: GroupBuild.jobsMax - 1)
    }

    private func next(of batches: RowBatches, _ jobs: OrderedJobs) async throws -> ShardLoader
        .Batch?
    {
        do { return try await batches.next() } catch {
            // The next run continues after the batches that were read.
            try await jobs.collect(leaving: 0)
            throw error
        }
    }

    private func finish(_ build: GroupBuild) throws -> Task<Void, any Error> {
        try build.check(advice: directory.map { "; delete \($0.path)" } ?? "")
        let state = build.loader.stateRows(restoreID: restoreID, build.tally)
        let sorted = try build.sorted(adding: state)
        return TaskScope.spawn { [loader = build.loader, engine, batchBytes] in
            try await OrderedJobs.run { writers in
                var lower: Bytes = []
                try await sorted.forEachPiece(bytesTarget: 2 * batchBytes) { piece in
                    // The ranges cover whatever an interrupted run has left. RocksDB would merge files that touch.
                    let range = KeySpan(
                        lower: lower, upper: piece.nextKey == nil ? [0xFF] : piece.lastKey + [0])
                    lower = piece.nextKey == range.upper ? range.upper : range.upper + [0]
                    try await writers.collect(leaving: Self.writersMax - 1)
                    writers.start { try loader.install(piece.rows, in: range, of: engine) }
                }
            }
            try await offload { try loader.complete(state, in: engine) }
        }
    }
}
