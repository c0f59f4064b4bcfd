import Consensus
import Primitives

/// An empty entry that a leader appends when it first sees an order that changes the voters.
struct OrderBarrier: Sendable {
    var order: GroupOrder
    var term: Term
    var index: LogIndex
    var appendedAt: UInt64
    /// Ticks for which it counts.
    var lifetime: UInt64
}

// A paused member counts as heard for a while, and one with a hung disk responds to heartbeats for ever. Only an entry on
// its disk shows that a replica has made progress since a change was planned (docs/decisions/0052-sick-members.md).
extension MultiRaft {
    /// Election timeouts after which an order that still waits gets a new barrier.
    private static let timeoutsUntilRenewal: UInt64 = 2
    /// The same for an order that was not repeated meanwhile, or whose barrier is not committed.
    private static let timeoutsUntilExpiry: UInt64 = 10

    /// Appends the order's barrier, unless it has a recent one.
    ///
    /// - Parameter suffice: whether the order is safe, given the members that are in step and have stored the barrier.
    mutating func confirmProgress(
        for order: GroupOrder, at place: Int, suffice: (Set<NodeID>) -> Bool
    ) -> Bool {
        let (term, now, timeout) = (
            slots[place].outline.term, ticks, UInt64(settings.electionTimeoutTicks)
        )
        slots[place].barriers.removeAll { $0.term != term || $0.order.basis != order.basis }
        var lifetime = Self.timeoutsUntilExpiry * timeout
        if let barrier = slots[place].barriers.first(where: { $0.order == order }) {
            let confirmed = slots[place].configuration.members.filter {
                isInStep($0.node, at: place)
                    && slots[place].raft.hasStored(barrier.index, $0.replica)
            }
            let age = now - barrier.appendedAt
            if suffice(Set(confirmed.map(\.node))) {
                guard age >= barrier.lifetime else { return true }
                // An overloaded member repeats its orders slowly, and must still get them through.
                lifetime = 2 * barrier.lifetime
            } else {
                let isCommitted = slots[place].outline.commitIndex >= barrier.index
                guard age >= (isCommitted ? Self.timeoutsUntilRenewal * timeout : lifetime) else {
                    return false
                }
            }
            slots[place].barriers.removeAll { $0.order == order }
        }
        let last = slots[place].outline.lastIndex
        step(at: place) { $0.barrierRequested() }
        if slots[place].outline.lastIndex > last {
            slots[place].barriers.append(
                OrderBarrier(
                    order: order, term: term, index: last.next, appendedAt: now, lifetime: lifetime)
            )
        }
        return false
    }
}
