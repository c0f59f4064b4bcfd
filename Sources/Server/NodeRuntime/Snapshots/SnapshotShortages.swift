import Consensus
import Primitives

/// The groups whose snapshot did not fit on this member's disk, and when each is fetched again. A snapshot's size is
/// unknown until it has arrived, and every attempt fills the disk and loads the source. Times are in nanoseconds.
struct SnapshotShortages {
    static let pauseMin: UInt64 = 60_000_000_000
    /// The log's size varies by about this much without anyone adding space.
    static let gainMin: UInt64 = 32 << 20

    private struct Shortage {
        var index: LogIndex
        /// Consensus requests no other snapshot until it hears that this one has failed.
        var unreported: SnapshotID?
        /// Without more space, in case the group has shrunk.
        var retryAt: UInt64
        var gainNeeded: UInt64
        var leastLeft = UInt64.max
    }

    private var shortages: [GroupID: Shortage] = [:]

    var groups: Set<GroupID> { Set(shortages.keys) }

    /// - Parameters:
    ///   - staged: the bytes that the attempt had written.
    ///   - attempt: when it began and ended.
    mutating func add(
        _ group: GroupID, snapshot: SnapshotID, index: LogIndex, staged: UInt64,
        attempt: Range<UInt64>
    ) {
        shortages[group] = Shortage(
            index: index, unreported: snapshot,
            retryAt: attempt.upperBound + max(Self.pauseMin, 4 * UInt64(attempt.count)),
            gainNeeded: max(Self.gainMin, staged / 10))
    }

    mutating func remove(_ group: GroupID) { shortages[group] = nil }

    /// Returns the failures to report now, each once. A group stays listed until it has caught up.
    mutating func takeDue(
        at now: UInt64, bytesLeft: UInt64, hasApplied: (GroupID, LogIndex) -> Bool
    ) -> [GroupID: SnapshotID] {
        var due: [GroupID: SnapshotID] = [:]
        for (group, var shortage) in shortages {
            guard let snapshot = shortage.unreported else {
                // A new leader's log can make the snapshot unnecessary.
                if hasApplied(group, shortage.index) { remove(group) }
                continue
            }
            shortage.leastLeft = min(shortage.leastLeft, bytesLeft)
            if now >= shortage.retryAt || bytesLeft - shortage.leastLeft >= shortage.gainNeeded {
                (due[group], shortage.unreported) = (snapshot, nil)
            }
            shortages[group] = shortage
        }
        return due
    }
}
