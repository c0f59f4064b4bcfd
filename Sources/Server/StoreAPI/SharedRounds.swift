import Primitives
import Synchronization

/// The read-index rounds of one request, at most one for each group (decision 0048).
///
/// A round that begins after this object was made covers every write that was acknowledged before then. Once the member has
/// applied its index, the reads that share the object need no other round. A read that must see a later write must not share it.
package final class SharedRounds: Sendable {
    /// When the round began, in `enduringNanoseconds`. That only tells whether the replica has been replaced since.
    package typealias Outcome = Result<UInt64, NodeError>
    package typealias Waiter = @Sendable (Outcome) -> Void

    package enum Step: Sendable {
        /// The caller must begin the round, and call `finish`.
        case begin
        /// The round is in flight, and the waiter is called when it ends.
        case wait
        case ended(Outcome)
    }

    private struct Round: Sendable {
        let group: GroupID
        var outcome: Outcome?
        var waiters: [Waiter] = []
    }

    private let rounds = Mutex<[Round]>([])

    package init() {}

    /// - Parameter waiter: kept only if the result is `wait`. It must not block.
    package func join(_ group: GroupID, _ waiter: @escaping Waiter) -> Step {
        rounds.withLock { rounds -> Step in
            guard let index = rounds.firstIndex(where: { $0.group == group }) else {
                rounds.append(Round(group: group))
                return .begin
            }
            if let outcome = rounds[index].outcome { return .ended(outcome) }
            rounds[index].waiters.append(waiter)
            return .wait
        }
    }

    /// A failure is kept too, so that a request waits only once for a missing leader.
    package func finish(_ group: GroupID, _ outcome: Outcome) {
        let waiters: [Waiter] = rounds.withLock { rounds -> [Waiter] in
            guard let index = rounds.firstIndex(where: { $0.group == group }) else { return [] }
            let waiting: [Waiter] = rounds[index].waiters
            rounds[index] = Round(group: group, outcome: outcome)
            return waiting
        }
        for waiter in waiters { waiter(outcome) }
    }
}
