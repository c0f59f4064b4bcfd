import Primitives
import Threading

/// Asks the other replicas to keep the log that follows this member's group snapshots (`LogRetention`). It has
/// a thread of its own, because an installation can block the fetcher for minutes.
struct RetentionRequester: Sendable {
    enum Need: Hashable, Sendable {
        case fetching(LogIndex)
        /// Until this time, in nanoseconds of CLOCK_MONOTONIC.
        case catchingUp(until: UInt64)
        case nothing
    }

    /// Also the delay of the first request, so that a short transfer sends none.
    static let interval: UInt64 = 2_000_000_000

    let mailbox: Mailbox<(GroupID, Need)>
    /// Nil if the replica has been erased.
    let appliedIndex: @Sendable (GroupID) -> LogIndex?
    let send: @Sendable (GroupID, LogIndex) -> Void

    /// The thread's body.
    func run() {
        var needs: [GroupID: (need: Need, dueAt: UInt64)] = [:]
        var events: [(GroupID, Need)] = []
        while mailbox.take(into: &events, until: needs.values.map(\.dueAt).min()) {
            let now = monotonicNanoseconds()
            for (group, need) in events {
                needs[group] = (need, needs[group]?.dueAt ?? now + Self.interval)
            }
            for (group, own) in needs where own.dueAt <= now {
                guard let index = index(for: own.need, of: group, at: now) else {
                    needs[group] = nil
                    continue
                }
                needs[group]?.dueAt = now + Self.interval
                send(group, index)
            }
        }
    }

    private func index(for need: Need, of group: GroupID, at now: UInt64) -> LogIndex? {
        switch need {
        case .fetching(let index): index
        case .catchingUp(let end): now < end ? appliedIndex(group) : nil
        case .nothing: nil
        }
    }
}
