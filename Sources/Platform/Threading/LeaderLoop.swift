/// Runs a background controller at an interval while this member leads a Raft group.
///
/// Leadership is sampled before each round, so a round may overlap with one on the next leader. A controller must write
/// by compare-and-swap, or write only what is safe to repeat.
package struct LeaderLoop<Term: Equatable>: Sendable {
    private let interval: Duration
    private let ledTerm: @Sendable () -> Term?

    /// - Parameters:
    ///   - interval: between two rounds, as `Ticker.sleep` keeps it.
    ///   - ledTerm: the group's term if this member is its leader, and nil otherwise.
    package init(every interval: Duration, ledTerm: @escaping @Sendable () -> Term?) {
        self.interval = interval
        self.ledTerm = ledTerm
    }

    /// Returns after the task is cancelled, once the round in flight has ended.
    ///
    /// - Parameters:
    ///   - initial: the controller's memory at the start of each term.
    ///   - round: runs on the leader.
    ///   - whileFollowing: runs instead of `round` on every other member.
    ///   - logFailure: returns whether it logged the error. If so, it is not called again until a round has succeeded
    ///     or the term has changed.
    package func run<Memory>(
        remembering initial: Memory,
        round: (inout Memory) async throws -> Void,
        whileFollowing: () async -> Void,
        logFailure: (any Error) -> Bool
    ) async {
        var (term, memory, isFailureLogged) = (Term?.none, initial, false)
        await Ticker.sleep(about: interval)
        while !Task.isCancelled {
            let current = ledTerm()
            if current != term { (term, memory, isFailureLogged) = (current, initial, false) }
            if current == nil {
                await whileFollowing()
            } else {
                do {
                    try await round(&memory)
                    isFailureLogged = false
                } catch {
                    if !isFailureLogged, !Task.isCancelled { isFailureLogged = logFailure(error) }
                }
            }
            await Ticker.sleep(about: interval)
        }
    }

    /// For a controller whose rounds handle their own errors.
    package func run<Memory>(
        remembering initial: Memory, round: (inout Memory) async -> Void,
        whileFollowing: () async -> Void = {}
    ) async {
        await run(
            remembering: initial, round: round, whileFollowing: whileFollowing,
            logFailure: { _ in false })
    }
}
