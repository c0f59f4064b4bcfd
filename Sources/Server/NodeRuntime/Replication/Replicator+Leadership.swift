import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Threading

extension Replicator {
    /// How long a shutdown waits for other members to take over.
    private static let handoverTimeout: Duration = .seconds(5)
    private static let handoverPollInterval: Duration = .milliseconds(5)

    /// Transfers the leadership of all groups to other members, and keeps this node from leading again.
    /// Call it before closing the listeners: requests are served meanwhile.
    func handOverLeadership() async {
        let deadline = ContinuousClock.now + Self.handoverTimeout
        var handover = ShutdownHandover()
        while true {
            let result = await mailboxes.withGroups {
                [transport, handover] multi -> (handover: ShutdownHandover, isDone: Bool) in
                var handover = handover
                let isDone = handover.advance(
                    &multi, now: MonotonicTime(nanoseconds: monotonicNanoseconds()),
                    isConnected: { transport.reaches($0) })
                return (handover, isDone)
            }
            guard let result else { return }
            handover = result.handover
            if result.isDone || ContinuousClock.now >= deadline { break }
            try? await Task.sleep(for: Self.handoverPollInterval)
        }
        let metadata: Logger.Metadata = [
            "transferred": "\(handover.transferredCount)",
            "not_transferred": "\(handover.failedCount + handover.pending.count)",
        ]
        if handover.pending.isEmpty {
            logger.info("leadership handover finished", metadata: metadata)
        } else {
            logger.warning("leadership handover timed out", metadata: metadata)
        }
    }

    /// Hands leadership of the keyspace to another member; `done` is called once, from any thread,
    /// and must not block.
    func transferLeader(
        of keyspace: KeyspaceID, to target: NodeID,
        done: @escaping @Sendable (Result<Void, LeaderTransferError>) -> Void
    ) {
        let transfer = LeaderTransfer(target: target, done: done)
        if !mailboxes.consensus.post(.transfer(keyspace.group, transfer)) {
            done(.failure(.failed))
        }
    }

    /// Before this node takes part. By itself a start refuses votes for as long as its own settings promise
    /// (`RaftGroup`); where an earlier one has promised more, that is over first.
    func outlastEarlierPromise() async throws(ConfigurationError) {
        let earlier = try VotePromise.read(in: storage.directory.path)
        let promise = GroupSetup.raftSettings(configuration).promiseNanoseconds
        if promise < earlier {
            logger.notice(
                "delaying the start until leader leases from the previous run have expired")
            // Twice as long: it is of true time, and this clock may run fast.
            let end = monotonicNanoseconds() + 2 * earlier
            while monotonicNanoseconds() < end { try? await Task.sleep(for: .milliseconds(10)) }
        }
        if promise != earlier { try VotePromise.write(promise, in: storage.directory.path) }
    }
}
