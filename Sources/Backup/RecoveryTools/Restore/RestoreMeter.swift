import Synchronization

/// Reports how far a restore has got in all keyspaces, and estimates the time left from the rate so far.
final class RestoreMeter: Sendable {
    private let workspace: Workspace
    private let total: UInt64
    private let passes: UInt64
    private let began = ContinuousClock.now
    private let state = Mutex<(done: UInt64, resumed: UInt64)>((0, 0))

    /// - Parameter passes: how often each version is counted.
    init(_ keyspaces: [RestoredKeyspace], passes: UInt64 = 1, workspace: Workspace) {
        total = keyspaces.reduce(0) { $0 &+ $1.rowCount }
        self.passes = passes
        self.workspace = workspace
    }

    /// An earlier run has done these, so they say nothing about the rate.
    func resumed(_ versions: UInt64) { state.withLock { $0.resumed &+= versions } }

    func add(_ versions: UInt64) {
        let (done, resumed) = state.withLock { state in
            state.done &+= versions
            return state
        }
        let reached = min((done &+ resumed) / passes, total)
        workspace.progress(
            "restoring the versions", reached, of: total,
            left: done == 0
                ? nil
                : (.now - began) * min(Double(total - reached) * Double(passes) / Double(done), 1e6)
        )
    }
}
