import Primitives
import RecordModel
import Synchronization
import Threading

/// The cluster level as this node knows it, and the level that each peer offers. Any thread.
final class LevelTracker: Sendable {
    /// A peer that was silent for longer may have been restarted with another release.
    private static let offerLifetimeNanoseconds: UInt64 = 3_000_000_000

    private struct State {
        var committed: ClusterLevel
        var durable: ClusterLevel
        var isPersisting = false
        var waitsForFoundersSince: ContinuousClock.Instant?
        var offers: [NodeID: (level: ClusterLevel, receivedAt: UInt64)] = [:]
    }
    private let state: Mutex<State>

    init(_ level: ClusterLevel) { state = Mutex(State(committed: level, durable: level)) }

    /// The highest level known to be committed in group 0. Peers below it are refused.
    var committed: ClusterLevel { state.withLock { $0.committed } }

    /// The level recorded in the data directory. Only this level may be used: from then on, an older
    /// release refuses the directory.
    var durable: ClusterLevel { state.withLock { $0.durable } }

    /// - Returns: a level that the caller must now persist and report to `persisted`.
    func learn(_ level: ClusterLevel) -> ClusterLevel? {
        state.withLock { state in
            state.committed = max(state.committed, level)
            guard state.durable < state.committed, !state.isPersisting else { return nil }
            state.isPersisting = true
            return state.committed
        }
    }

    /// - Parameter level: nil: the write failed.
    func persisted(_ level: ClusterLevel?) {
        state.withLock { state in
            state.isPersisting = false
            state.durable = level ?? state.durable
        }
    }

    /// - Parameter level: nil: a connection from the peer closed.
    /// - Returns: whether the offer changed.
    @discardableResult
    func offered(_ level: ClusterLevel?, by peer: NodeID) -> Bool {
        let changed = offer(of: peer) != level
        state.withLock { $0.offers[peer] = level.map { ($0, monotonicNanoseconds()) } }
        return changed
    }

    /// The time since the first call.
    func waitedForFounders(at now: ContinuousClock.Instant) -> Duration {
        state.withLock { state in
            let since = state.waitsForFoundersSince ?? now
            state.waitsForFoundersSince = since
            return now - since
        }
    }

    /// nil: the peer is not connected.
    func offer(of peer: NodeID) -> ClusterLevel? {
        guard let offer = state.withLock({ $0.offers[peer] }) else { return nil }
        let age = monotonicNanoseconds() - offer.receivedAt
        return age <= Self.offerLifetimeNanoseconds ? offer.level : nil
    }
}
