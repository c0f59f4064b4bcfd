import Primitives

/// How long a replica has been waiting for its own log and state machine. All times are in the
/// replica's ticks.
struct StorageLag: Sendable {
    /// The oldest append that is not durable, and when it became the oldest.
    private var oldestAppend: (ticket: AppendTicket, since: UInt64)?
    /// Set while entries wait to be applied: the applied index, and when it last moved.
    private var applyProgress: (index: LogIndex, since: UInt64)?
    /// One entry at a time is timed, from when it could be applied until it is.
    private var timedEntry: (index: LogIndex, since: UInt64)?
    /// How long the previous timed entry took. Zero once nothing waits.
    private var previousApplyTicks: UInt64 = 0

    var isWaiting: Bool { oldestAppend != nil || applyProgress != nil }

    /// Ticks for which the log has had work and completed none.
    func logWait(at now: UInt64) -> UInt64 { oldestAppend.map { now - $0.since } ?? 0 }

    /// Ticks for which the state machine has had entries and applied none.
    func applyWait(at now: UInt64) -> UInt64 { applyProgress.map { now - $0.since } ?? 0 }

    /// Ticks that an entry waits to be applied. High during a replay, although apply makes progress.
    func applyLatency(at now: UInt64) -> UInt64 {
        timedEntry.map { max(previousApplyTicks, now - $0.since) } ?? 0
    }

    mutating func observeLog(oldest ticket: AppendTicket?, at now: UInt64) {
        if ticket != oldestAppend?.ticket { oldestAppend = ticket.map { ($0, now) } }
    }

    /// - Parameter limit: the last entry that is both committed and durable on this replica.
    mutating func observeApply(applied: LogIndex, limit: LogIndex, at now: UInt64) {
        guard applied < limit else {
            (applyProgress, timedEntry, previousApplyTicks) = (nil, nil, 0)
            return
        }
        if applied != applyProgress?.index { applyProgress = (applied, now) }
        if let timed = timedEntry {
            guard applied >= timed.index else { return }
            previousApplyTicks = now - timed.since
        }
        timedEntry = (limit, now)
    }
}
