import Logging
import Primitives
import RocksDBEngine
import StorageEngine
import Synchronization
import Threading

/// The thread that rewrites tables whose filter and index are not partitioned (docs/formats/storage-engine.md). It
/// ends when none is left. The tables themselves are its only state, so a restart continues.
final class TableRewriter: NodeComponent {
    private static let pauseMin: UInt64 = 100_000_000
    private static let pauseWhenBlocked: UInt64 = 10_000_000_000

    let context: NodeContext
    private let storage: NodeStorage
    private let stateGuard: StateGuard
    /// nil until the tables have been listed. New tables are always partitioned, so it only shrinks.
    private let remaining = Mutex<[RocksDBEngine.UnpartitionedTable]?>(nil)
    /// Nothing is ever posted: it ends the thread.
    private let mailbox = Mailbox<Never>(capacity: 1)

    init(_ context: NodeContext, storage: NodeStorage, stateGuard: StateGuard) {
        self.context = context
        self.storage = storage
        self.stateGuard = stateGuard
    }

    /// The caller then cancels the compaction that may be in flight.
    func close() { mailbox.close() }

    /// The thread's body.
    func run() {
        var nothing: [Never] = []
        var pause: UInt64 = 0
        while mailbox.take(into: &nothing, until: monotonicNanoseconds() + pause) {
            pause = Self.pauseWhenBlocked
            do {
                guard let table = try refresh().first else { return }
                guard hasSpace(for: table), !storage.engine.statistics.isWriteStalled else {
                    continue
                }
                let start = monotonicNanoseconds()
                try storage.engine.rewrite(table)
                // Ordinary compactions share the thread pool, and get at least half of its time.
                pause = max(Self.pauseMin, monotonicNanoseconds() - start)
            } catch {
                guard !mailbox.hasClosed else { return }
                let what = "failed to rewrite unpartitioned RocksDB tables"
                if stateGuard.takesOver(error, what) { continue }
                logger.warning("\(what); retrying", metadata: ["error": "\(error)"])
            }
        }
    }

    private func refresh() throws(StorageError) -> [RocksDBEngine.UnpartitionedTable] {
        let tables: [RocksDBEngine.UnpartitionedTable]
        if let known = remaining.withLock({ $0 }) {
            let live = Set(storage.engine.tables)
            tables = known.filter { live.contains($0.file) }
            if tables.isEmpty { logger.notice("all RocksDB tables are now partitioned") }
        } else {
            tables = try storage.engine.unpartitionedTables()
            if !tables.isEmpty {
                logger.notice(
                    "rewriting unpartitioned RocksDB tables in the background",
                    metadata: ["tables": "\(tables.count)"])
            }
        }
        remaining.withLock { $0 = tables }
        return tables
    }

    /// A rewrite must not be the cause of a NOSPACE alarm.
    private func hasSpace(for table: RocksDBEngine.UnpartitionedTable) -> Bool {
        storage.hasSpaceToCompact(
            tableBytes: UInt64(table.file.bytes), keeping: configuration.spaceWatch.leftToClear)
    }

    /// In Prometheus's text format.
    var metricsText: String {
        let tables = remaining.withLock { $0 } ?? []
        return MetricLine.text([
            .gauge(
                "spine_rocksdb_unpartitioned_tables",
                "Tables of an earlier release that are still to be rewritten.", tables.count),
            .gauge(
                "spine_rocksdb_unpartitioned_block_bytes",
                "The largest filter or index among those tables.", tables.first?.blockBytes ?? 0),
        ])
    }
}
