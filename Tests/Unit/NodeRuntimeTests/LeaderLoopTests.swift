import Synchronization
import Testing
import Threading

@Suite struct LeaderLoopTests {
    private enum Failure: Error {
        case logged, ignored
    }

    /// One tick of the loop: the term that the member leads, and the error that a round throws.
    private typealias Tick = (term: Int?, failure: Failure?)

    /// Runs the loop through the ticks, and cancels it during the last. The controller remembers its number of rounds.
    private func transcript(_ ticks: [Tick]) async -> [String] {
        await Task {
            let position = Mutex(0)
            let loop = LeaderLoop(every: .zero) { ticks[position.withLock { $0 }].term }
            var events: [String] = []
            func record(_ event: String) -> Failure? {
                events.append(event)
                position.withLock { $0 += 1 }
                let next = position.withLock { $0 }
                if next == ticks.count { withUnsafeCurrentTask { $0?.cancel() } }
                return ticks[next - 1].failure
            }
            await loop.run(remembering: 0) { rounds in
                rounds += 1
                if let failure = record("round \(rounds)") { throw failure }
            } whileFollowing: {
                _ = record("follow")
            } logFailure: { error in
                guard error as? Failure == .logged else { return false }
                events.append("log")
                return true
            }
            return events
        }.value
    }

    @Test func roundsRunOnlyOnTheLeader() async {
        let events = await transcript([(nil, nil), (1, nil), (1, nil), (nil, nil), (3, nil)])
        #expect(events == ["follow", "round 1", "round 2", "follow", "round 1"])
    }

    @Test func memoryIsDroppedWhenTheTermChangesBetweenTwoRounds() async {
        let events = await transcript([(1, nil), (1, nil), (3, nil), (3, nil)])
        #expect(events == ["round 1", "round 2", "round 1", "round 2"])
    }

    @Test func aFailureIsLoggedAgainOnlyAfterASuccessOrInANewTerm() async {
        let events = await transcript([
            (1, .logged), (1, .logged), (1, nil), (1, .logged), (2, .logged), (2, nil),
        ])
        #expect(
            events == [
                "round 1", "log", "round 2", "round 3", "round 4", "log", "round 1", "log",
                "round 2",
            ])
    }

    @Test func anIgnoredFailureNeitherHidesNorRepeatsALoggedOne() async {
        let events = await transcript([
            (1, .ignored), (1, .logged), (1, .ignored), (1, .logged), (1, nil),
        ])
        #expect(events == ["round 1", "round 2", "log", "round 3", "round 4", "round 5"])
    }

    @Test func aFailureDuringShutdownIsNotLogged() async {
        #expect(await transcript([(1, .logged)]) == ["round 1"])
    }

    @Test func cancellationEndsTheWait() async {
        let rounds = await Task {
            var rounds = 0
            withUnsafeCurrentTask { $0?.cancel() }
            let loop = LeaderLoop(every: .seconds(86_400)) { 1 }
            await loop.run(remembering: ()) { _ in rounds += 1 }
            return rounds
        }.value
        #expect(rounds == 0)
    }
}
