import MultiRaft
import Primitives
import Synchronization

/// Where `SicknessMonitor` posts which members are sick, and what follows for this member's groups. Any thread.
final class ConditionBoard: Sendable {
    private struct State {
        var sickness: Sickness?
        var sick: [NodeID: Sickness] = [:]
        var isolation = Isolation()
        var awaitingSpace: Set<GroupID> = []
        var syncMilliseconds: Int?
    }

    private let state = Mutex(State())

    /// This member's own report; nil while it is well.
    var sickness: Sickness? { state.withLock { $0.sickness } }
    /// Those that count, this member included. A silent member keeps the sickness that it last reported.
    var sick: [NodeID: Sickness] { state.withLock { $0.sick } }
    var isolation: Isolation { state.withLock { $0.isolation } }
    /// The groups whose snapshot does not fit on this member's disk. `SnapshotFetcher` posts them.
    var awaitingSpace: Set<GroupID> { state.withLock { $0.awaitingSpace } }
    /// `SlowDiskDetector.latency`.
    var syncMilliseconds: Int? { state.withLock { $0.syncMilliseconds } }

    func isPaused(_ group: GroupID) -> Bool {
        state.withLock { $0.isolation.paused.contains(group) }
    }

    func lacksSpace(_ group: GroupID) -> Bool {
        state.withLock { $0.isolation.withoutSpace.contains(group) }
    }

    func post(sick: [NodeID: Sickness], own: Sickness?, isolation: Isolation) {
        state.withLock { ($0.sickness, $0.sick, $0.isolation) = (own, sick, isolation) }
    }

    func post(syncMilliseconds: Int?) { state.withLock { $0.syncMilliseconds = syncMilliseconds } }

    func post(awaitingSpace: Set<GroupID>) { state.withLock { $0.awaitingSpace = awaitingSpace } }
}
