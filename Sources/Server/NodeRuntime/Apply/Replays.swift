import Consensus
import Primitives
import StoreAPI

/// Groups that have been given a snapshot, and apply what was committed while it was copied. At full speed that would
/// take from requests all that the copy has left to them, so they rest between turns as the copy did (`PatientStep`),
/// for as long as nobody needs them (docs/formats/group-snapshot.md, "Pace"). The entries are durable here already.
///
/// Invariants:
/// 1. A group rests only once it has applied `speedMin` entries for each that has been committed lately.
/// 2. It never rests again once its time is up, a client has asked this member for it, it has been promoted, or no
///    other member leads it.
struct Replays {
    static let speedMin: UInt64 = 2
    /// Entries that a group can owe; more are forgiven. What the leader has kept for it comes all at once, and is not
    /// what clients write.
    static let debtMax: UInt64 = 16_384

    /// A group's turn at the apply thread, at its end.
    struct Turn {
        var entries: Int
        var through: LogIndex
        var status: GroupStatus
        /// `StatusBoard.requests(of:)`.
        var requests: Int
        /// Nanoseconds: `PatientStep.restDue`.
        var restDue: UInt64

        fileprivate func isNeeded(since before: Turn) -> Bool {
            status.role == .leader || status.leader == nil || requests != before.requests
                || before.status.isLearner && !status.isLearner
        }
    }

    private struct Replay {
        let endsAt: UInt64
        var last: Turn?
        var debt: UInt64 = 0
        var resumesAt: UInt64 = 0
    }

    private var replays: [GroupID: Replay] = [:]

    func contains(_ group: GroupID) -> Bool { replays[group] != nil }

    /// From when on any group may have a turn. All times are nanoseconds of CLOCK_MONOTONIC.
    func resumesAt(_ group: GroupID) -> UInt64 { replays[group]?.resumesAt ?? 0 }

    mutating func begin(_ group: GroupID, until end: UInt64) {
        replays[group] = Replay(endsAt: end)
    }

    mutating func end(_ group: GroupID) { replays[group] = nil }

    /// - Returns: the nanoseconds for which the group rests.
    mutating func took(_ turn: Turn, of group: GroupID, at now: UInt64) -> UInt64 {
        guard var replay = replays.removeValue(forKey: group) else { return 0 }
        let before = replay.last ?? turn
        guard now < replay.endsAt, !turn.isNeeded(since: before) else { return 0 }
        let commitIndex = turn.status.commitIndex
        let committed = commitIndex.rawValue - min(before.status.commitIndex, commitIndex).rawValue
        let owed = replay.debt + committed * Self.speedMin
        replay.debt = min(owed - min(UInt64(turn.entries), owed), Self.debtMax)
        let isBehind = commitIndex > turn.through + UInt64(ApplyLine.catchingUpEntries)
        let rest = isBehind && replay.debt == 0 ? turn.restDue : 0
        replay.last = turn
        replay.resumesAt = now + rest
        replays[group] = replay
        return rest
    }
}
