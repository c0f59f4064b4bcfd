import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// The linearizable reads of health checks (docs/operations/health.md, "Readiness").
///
/// Every replica applies the same entries, so a probe that waited for a large write would take all members out of the load
/// balancer together. A replica that has passed its last probe therefore passes while it has a leader and is busy applying.
/// One that has just started, or was cut off, must catch up first. `Unfitness` finds one that is slower than the others.
final class ReadinessProbes: NodeComponent {
    private typealias Completion = @Sendable (Result<RecordReader, NodeError>) -> Void

    private final class Probe: Sendable {
        let completion: Mutex<Completion?>
        init(_ completion: @escaping Completion) { self.completion = Mutex(completion) }
    }

    let context: NodeContext
    private let reads: ReadCoordinator
    private let passing = Mutex<Set<GroupID>>([])

    init(_ context: NodeContext, reads: ReadCoordinator) {
        self.context = context
        self.reads = reads
    }

    /// - Parameter run: as for `ReadCoordinator.read`.
    func read(
        _ keyspace: KeyspaceID, run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) {
        let (probe, group) = (Probe(run), keyspace.group)
        @Sendable func passIfBusy() -> Bool {
            guard isBusy(group) else { return false }
            if let run = probe.completion.withLock({ $0.take() }) {
                reads.read(keyspace, linearizable: false, isProbe: true, run: run)
            }
            return true
        }
        reads.read(keyspace, linearizable: true, isProbe: true) { [self] result in
            // Clients' reads pile up behind the same entry.
            if case .failure(.overloaded) = result, passIfBusy() { return }
            guard let run = probe.completion.withLock({ $0.take() }) else { return }
            let hasPassed: Bool = (try? result.get()) != nil
            passing.withLock { _ = hasPassed ? $0.update(with: group) : $0.remove(group) }
            run(result)
        }
        Task {
            while await Ticker.sleep(about: .milliseconds(200)),
                probe.completion.withLock({ $0 != nil }), !passIfBusy()
            {}
        }
    }

    private func isBusy(_ group: GroupID) -> Bool {
        guard passing.withLock({ $0.contains(group) }), let status = board.status(of: group) else {
            return false
        }
        return status.leader != nil && status.appliedIndex < status.commitIndex
            && mailboxes.apply.isBusy(with: group)
    }
}
