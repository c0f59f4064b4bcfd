import Consensus
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// Activates the keyspaces of an offline restore. The revision jump depends on the time, so it goes through the log:
/// directories that were restored separately are identical.
final class RestoreActivator: NodeComponent {
    let context: NodeContext
    private let proposer: Proposer
    private let clock: ClusterClock
    private let isGivenUp = Atomic(false)

    init(_ context: NodeContext, proposer: Proposer, clock: ClusterClock) {
        self.context = context
        self.proposer = proposer
        self.clock = clock
    }

    private var waiting: [RecordStore] {
        stores.values.filter {
            let progress = $0.restoreProgress
            return progress.phase == .verified
                && progress.restoreID.hasPrefix(ShardLoader.restoreIDPrefix)
        }
    }

    /// Returns when no keyspace waits for its activation, or after `giveUp`.
    func run() async {
        if !waiting.isEmpty {
            logger.notice("restored data will be served once a majority of the members has started")
        }
        while !waiting.isEmpty, !isGivenUp.load(ordering: .relaxed) {
            for store in waiting where board.status(of: store.group)?.role == .leader {
                let command = RestoreCommand.activate(
                    restoreID: store.restoreProgress.restoreID, clockMicroseconds: clock.now())
                _ = await proposer.submit(.restore(command), to: store.keyspace)
            }
            try? await Task.sleep(for: .milliseconds(10))
        }
    }

    func giveUp() { isGivenUp.store(true, ordering: .relaxed) }
}
