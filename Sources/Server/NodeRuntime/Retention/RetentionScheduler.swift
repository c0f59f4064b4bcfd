import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading

/// Proposes the periodic commands that expire holds, apply retention limits and compact automatically.
struct RetentionScheduler: NodeComponent {
    let context: NodeContext
    let proposer: Proposer
    let reads: ReadCoordinator
    let clock: ClusterClock

    /// Between two looks. While a keyspace is written to, a retention by age or by revisions costs an entry
    /// each time.
    private static let retentionInterval: Duration = .seconds(5)

    /// Whoever leads a keyspace looks whether anything may go. Until the task is cancelled.
    func letGoRegularly() async {
        while await Ticker.sleep(about: Self.retentionInterval) {
            for keyspace in stores.keyspaces where keyspace != .system {
                guard board.status(of: keyspace.group)?.role == .leader else { continue }
                let now = clock.now()
                let mayGo = await reads.read(keyspace, linearizable: false) {
                    reader throws(RecordReadFailure) in try reader.wouldLetGo(at: now)
                }
                guard case .success(true) = mayGo else { continue }
                // Two leaders, or a repetition, do no harm: what is to go follows from the entry's stamp.
                if case .failure(let error) = await proposer.submit(
                    .retention(.advance), to: keyspace)
                {
                    logger.info(
                        "failed to apply the retention policy; retrying: \(error)",
                        metadata: ["keyspace": "\(keyspace)"])
                }
            }
        }
    }

    /// Keyspace `default` alone: the others retain all. Until the task is cancelled.
    func compactRegularly() async {
        guard let interval = configuration.autoCompaction.interval,
            let store = stores[KeyspaceID.default.group]
        else { return }
        var clock = CompactionClock(configuration.autoCompaction)
        while (try? await Task.sleep(for: interval)) != nil {
            let now = MonotonicTime(nanoseconds: monotonicNanoseconds())
            let revision = clock.look(
                at: now, revision: store.revision, compacted: store.compactRevision,
                skipped: store.skippedRevisions)
            guard let revision, board.status(of: KeyspaceID.default.group)?.role == .leader else {
                continue
            }
            switch await proposer.submit(.compact(through: revision), to: .default) {
            case .success(let outcome):
                guard case .success = outcome.result else { continue }
                clock.compacted(at: now)
                logger.info("compacted", metadata: ["revision": "\(revision)"])
            case .failure(let error):
                logger.info(
                    "automatic compaction failed; retrying: \(error)",
                    metadata: ["revision": "\(revision)"])
            }
        }
    }
}
