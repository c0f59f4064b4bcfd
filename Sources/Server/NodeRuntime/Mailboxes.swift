import MultiRaft
import ReplicatedLog

/// The bounded queues between a node's threads.
final class Mailboxes: Sendable {
    let consensus = Mailbox<NodeEvent>(capacity: NodeLimits.consensusMailbox)
    /// Decides which thread processes `consensus` (decision 0014).
    let turns: Turns<NodeEvent>
    let log = Mailbox<AppendBatch>(capacity: NodeLimits.internalMailbox)
    let apply = Mailbox<ApplyEvent>(capacity: NodeLimits.internalMailbox)
    let fetch = Mailbox<FetchWork>(capacity: NodeLimits.internalMailbox, sharedByTakers: true)
    let reads = Mailbox<ReadWork>(capacity: NodeLimits.readMailbox, sharedByTakers: true)
    let scans = Mailbox<ReadWork>(capacity: NodeLimits.waitingScans, sharedByTakers: true)
    let feeds = Mailbox<ReadWork>(capacity: NodeLimits.waitingFeeds, sharedByTakers: true)
    let leases = Mailbox<LeaseEvent>(capacity: NodeLimits.leaseQuestions)
    let snapshotSource = Mailbox<SnapshotSource.Event>(capacity: NodeLimits.snapshotMessages)
    let snapshotFetcher = Mailbox<SnapshotFetcher.Event>(capacity: NodeLimits.snapshotMessages)
    let digests = Mailbox<DigestExchange.Event>(capacity: NodeLimits.integrityMessages)

    init() { turns = Turns(mailbox: consensus) }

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
