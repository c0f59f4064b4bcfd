import Primitives

/// What a leader knows of the speed of one follower. All times are in the leader's ticks.
struct FollowerLag: Sendable {
    /// One entry at a time is timed, from its append until the follower acknowledges it.
    private var timedEntry: (index: LogIndex, since: UInt64)?
    private var previousAckTicks: UInt64 = 0
    /// The latest uninterrupted period in which the follower declined leadership.
    private var declined: (first: UInt64, last: UInt64)?
    /// When the follower last asked to register. It acknowledges nothing until the leader has
    /// persisted the registration.
    var registrationAt: UInt64?

    var isTiming: Bool { timedEntry != nil }

    /// Ticks that the follower takes to acknowledge an entry.
    func ackLatency(at now: UInt64) -> UInt64 {
        max(previousAckTicks, timedEntry.map { now - $0.since } ?? 0)
    }

    /// Ticks for which the timed entry has gone unacknowledged.
    func ackWait(at now: UInt64) -> UInt64 { timedEntry.map { now - $0.since } ?? 0 }

    mutating func appended(_ index: LogIndex, at now: UInt64) {
        if timedEntry == nil { timedEntry = (index, now) }
    }

    /// - Parameter limit: caps the measurement, which after an outage says little about the disk.
    mutating func acknowledged(through index: LogIndex, at now: UInt64, limit: UInt64) {
        guard let timed = timedEntry, index >= timed.index else { return }
        previousAckTicks = min(now - timed.since, limit)
        timedEntry = nil
    }

    mutating func noteDecline(at now: UInt64, timeout: UInt64) {
        let first = isDeclining(at: now, timeout: timeout) ? declined?.first : nil
        declined = (first ?? now, now)
    }

    /// A decline holds for one election timeout, which covers lost messages.
    func isDeclining(at now: UInt64, timeout: UInt64) -> Bool {
        declined.map { now < $0.last + timeout } ?? false
    }

    /// As `isDeclining`, but holds longer after a long decline, up to ten more timeouts. When one
    /// entry is slow on every replica, the replica that finishes first is no better than the others.
    func hasDeclinedRecently(at now: UInt64, timeout: UInt64) -> Bool {
        guard let declined else { return false }
        return now < declined.last + timeout
            + min(3 * (declined.last - declined.first), 10 * timeout)
    }
}
