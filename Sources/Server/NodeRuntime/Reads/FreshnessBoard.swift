import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// How old what this node has applied can be at most, without comparing the clocks of two machines.
///
/// A linearizable read takes three steps: this node asks the leader for a read index; the leader makes
/// sure that it still leads, and names its commit index; this node waits until it has applied that
/// (thesis §6.4). A write that was answered to anybody before the first step is at or below the index.
/// From the last step on, whatever is read here holds all writes that were answered before the moment
/// of the first: more is applied later, and nothing is taken back. Both that moment and the one at which
/// a later read comes in are read from this machine's clock, so that their distance bounds the staleness
/// of the later read.
///
/// Invariant: every write of a group that was answered before `asked` is in what this node has applied.
final class FreshnessBoard: Sendable {
    private let asked = Mutex<[GroupID: UInt64]>([:])

    /// A read index that this node asked for then, or later, has been applied.
    ///
    /// - Parameter moment: of `enduringNanoseconds`.
    func applied(readAskedAt moment: UInt64, of group: GroupID) {
        asked.withLock { $0[group] = max($0[group] ?? 0, moment) }
    }

    func remove(_ group: GroupID) { asked.withLock { $0[group] = nil } }

    /// nil where no read index was asked for since the start.
    func staleness(of group: GroupID, now: UInt64) -> Duration? {
        guard let asked = asked.withLock({ $0[group] }) else { return nil }
        return .nanoseconds(Int64(clamping: now - min(now, asked)))
    }
}
