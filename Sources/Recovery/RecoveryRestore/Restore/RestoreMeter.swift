import RecordModel
import RecoveryRepository
import Synchronization

/// Reports how far a restore has got in all keyspaces, and estimates the time left from the rate so far.
package final class RestoreMeter: Sendable {
    /// The rate since the first progress. The time before that is mostly a fixed cost of starting.
    struct Pace {
        /// Parallel jobs report in bursts, so a shorter time says little about the rate.
        private static let measuredMin: Duration = .seconds(3)

        private(set) var done: UInt64 = 0
        private var first: (time: ContinuousClock.Instant, done: UInt64)?

        mutating func add(_ versions: UInt64, at now: ContinuousClock.Instant) {
            done &+= versions
            if first == nil, done > 0 { first = (now, done) }
        }

        /// nil until the rate is known.
        func time(for versions: UInt64, at now: ContinuousClock.Instant) -> Duration? {
            guard let first, done > first.done, now - first.time >= Self.measuredMin else {
                return nil
            }
            return (now - first.time) * min(Double(versions) / Double(done - first.done), 1e6)
        }
    }

    private let workspace: Workspace
    private let activity: String
    private let total: UInt64
    private let state = Mutex<(pace: Pace, resumed: UInt64)>((Pace(), 0))

    /// By group, the count that `observed` last had.
    private let counts: Mutex<[KeyspaceID: UInt64?]>

    package init(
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
        let (pace, resumed): (Pace, UInt64) = state.withLock { state in
            state.pace.add(versions, at: .now)
            return (state.pace, state.resumed)
        }
        let reached: UInt64 = min(pace.done &+ resumed, total)
        workspace.progress(
            activity, reached, of: total, left: pace.time(for: total - reached, at: .now))
    }
}
