import RecordModel
import Synchronization

/// Reports how far a restore has got in all keyspaces, and estimates the time left from the rate so far.
final class RestoreMeter: Sendable {
    private let workspace: Workspace
    private let activity: String
    private let total: UInt64
    private let began = ContinuousClock.now
    private let state = Mutex<(done: UInt64, resumed: UInt64)>((0, 0))

    /// By group, the count that `observed` last had.
    private let counts: Mutex<[KeyspaceID: UInt64?]>

    init(
        _ keyspaces: [RestoredKeyspace], _ activity: String = "restoring the versions",
        workspace: Workspace
    ) {
        self.activity = activity
        total = keyspaces.reduce(0) { $0 &+ $1.rowCount }
        self.workspace = workspace
        counts = Mutex(Dictionary(keyspaces.map { ($0.id, nil) }) { $1 })
    }

    /// An earlier run has done these, so they say nothing about the rate.
    func resumed(_ versions: UInt64) { state.withLock { $0.resumed &+= versions } }

    /// Another process has brought a group to this count.
    func observed(_ versions: UInt64, in group: KeyspaceID) {
        guard let known = counts.withLock({ $0[group] }) else { return }
        counts.withLock { $0[group] = max(known ?? 0, versions) }
        guard let known else { return resumed(versions) }
        if versions > known { add(versions - known) }
    }

    func add(_ versions: UInt64) {
        let (done, resumed) = state.withLock { state in
            state.done &+= versions
            return state
        }
        let reached = min(done &+ resumed, total)
        workspace.progress(
            activity, reached, of: total,
            left: done == 0
                ? nil
                : (.now - began) * min(Double(total - reached) / Double(done), 1e6)
        )
    }
}
