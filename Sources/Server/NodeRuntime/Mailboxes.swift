import MultiRaft
import ReplicatedLog

/// The bounded queues between a node's threads.
final class Mailboxes: Sendable {
    let consensus = Mailbox<NodeEvent>(capacity: NodeLimits.consensusMailbox)
    /// Decides which thread processes `consensus` (decision 0014).
    let turns: Turns<NodeEvent>
    let log = Mailbox<AppendBatch>(capacity: NodeLimits.internalMailbox)
    let apply: ApplyLanes
    let fetch = Mailbox<FetchWork>(capacity: NodeLimits.internalMailbox, sharedByTakers: true)
    let reads: WorkerPool<ReadWork>
    /// While the scan threads are busy, a read gets a limited second attempt here before it queues for them.
    let trials: FairPool
    let scans: FairPool
    let feeds: WorkerPool<ReadWork>
    let prefetches: WorkerPool<PrefetchWork>
    let leases = Mailbox<LeaseEvent>(capacity: NodeLimits.leaseQuestions)
    let snapshotSource = Mailbox<SnapshotSource.Event>(capacity: NodeLimits.snapshotMessages)
    let snapshotFetcher = Mailbox<SnapshotFetcher.Event>(capacity: NodeLimits.snapshotMessages)
    let retention = Mailbox<LogRetention.Request>(capacity: NodeLimits.snapshotMessages)
    let digests = Mailbox<DigestExchange.Event>(capacity: NodeLimits.integrityMessages)

    init(_ sizes: PoolSizes) {
        turns = Turns(mailbox: consensus)
        apply = ApplyLanes((0..<sizes.apply).map { _ in ApplyLane() })
        reads = WorkerPool(
            "read", capacity: NodeLimits.readMailbox, threads: sizes.read, running: sizes.running)
        trials = FairPool("trial", capacity: NodeLimits.waitingScans, threads: sizes.scan)
        scans = FairPool("scan", capacity: NodeLimits.waitingScans, threads: sizes.scan)
        feeds = WorkerPool("feed", capacity: NodeLimits.waitingFeeds, threads: sizes.scan)
        prefetches = WorkerPool(
            "prefetch", capacity: NodeLimits.waitingPrefetches, threads: sizes.prefetch,
            running: sizes.running)
    }

    /// Runs within a turn of consensus, and must not block.
    ///
    /// - Returns: nil when the node stops.
    func withGroups<Value: Sendable>(
        _ body: @escaping @Sendable (inout MultiRaft) -> Value
    ) async -> Value? {
        await withCheckedContinuation { continuation in
            let isPosted = consensus.postRegardless(
                .tell { continuation.resume(returning: body(&$0)) })
            if !isPosted { continuation.resume(returning: nil) }
        }
    }
}
