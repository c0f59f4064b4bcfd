import Logging
import RocksDBEngine
import StorageEngine
import Threading

/// Compacts a state that stays above its quota after rows were removed. RocksDB leaves sparse deletions until more is
/// written, which NOSPACE prevents.
struct QuotaCompaction: NodeComponent {
    /// Without a removal, in nanoseconds. Dense deletions are compacted meanwhile, at less cost.
    private static let delay: UInt64 = 5_000_000_000

    let context: NodeContext
    private let storage: NodeStorage
    /// nil at first, because rows may have been removed before the start.
    private var rowsRemoved: Int?
    private var lacksSpace = false
    private var pending: (sequence: UInt64, dueAt: UInt64)?

    init(_ context: NodeContext, storage: NodeStorage) {
        self.context = context
        self.storage = storage
    }

    /// Blocks while it compacts.
    mutating func runIfDue() throws(StorageError) {
        let (engine, now) = (storage.engine, monotonicNanoseconds())
        let (quota, removed) = (configuration.quotaBytes, context.metrics.rowsRemoved.value)
        if removed != rowsRemoved {
            (rowsRemoved, pending) = (removed, (engine.sequence, now + Self.delay))
        }
        if quota == 0 || storage.stateBytes <= quota { pending = nil }
        guard let (sequence, dueAt) = pending, now >= dueAt, !engine.isCompacting,
            !engine.hasView(before: sequence)
        else { return }
        let hasWarned = lacksSpace
        lacksSpace = !storage.hasSpaceToCompact(keeping: configuration.spaceWatch.leftToClear)
        guard !lacksSpace else {
            if !hasWarned {
                logger.warning(
                    "the state is above the quota, and the disk is too full to compact it; add 2 GiB"
                )
            }
            return
        }
        logger.notice("compacting the state, which is above the quota")
        try engine.compactRange(KeySpan(lower: [0x00], upper: [0xFF]))
        pending = nil
        logger.notice(
            "compacted the state",
            metadata: ["bytes": "\(storage.stateBytes)", "quota": "\(quota)"])
    }
}
