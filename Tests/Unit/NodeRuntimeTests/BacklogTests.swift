import Testing

@testable import NodeRuntime

/// Who is refused, in a time that the tests move.
@Suite struct BacklogTests {
    /// A node that answers in the order in which it is asked, and in bunches, as a log that is synced makes them.
    private struct Load {
        private static let bunchMilliseconds = 60

        private(set) var backlog = Backlog()
        private(set) var refused = 0
        /// Milliseconds until each answer.
        private(set) var waits: [Int] = []
        private var now = 1_000_000
        private var asked: [Int] = []
        private var done = 0

        /// - Parameters:
        ///   - rate: requests in a millisecond.
        ///   - speed: how many the node can answer in one.
        mutating func pass(milliseconds: Int, rate: Int, speed: Int = 5) {
            for _ in 0..<milliseconds {
                now += 1
                for _ in 0..<rate { ask() }
                done += speed
                if now % Self.bunchMilliseconds == 0 { answer() }
            }
        }

        private mutating func ask() {
            guard backlog.hasRoom else { return refused += 1 }
            backlog.add()
            asked.append(now)
        }

        private mutating func answer() {
            for began in asked[waits.count...].prefix(done) {
                waits.append(now - began)
                backlog.remove(answeredAt: UInt64(now) * 1_000_000)
            }
            done = 0
        }
    }

    @Test(arguments: [2, 3])
    func underLastingOverloadAllThatIsTakenIsAnsweredInTime(times: Int) throws {
        var load = Load()
        load.pass(milliseconds: 3_000, rate: 5 * times)
        #expect(load.refused > 0)
        // All that the node can do, but for the bunch in hand.
        #expect(load.waits.count >= 5 * 2_900)
        let longest = try #require(load.waits.max())
        #expect(longest < 1_000)

        // Once less is asked for nobody is refused.
        load.pass(milliseconds: 1_000, rate: 1)
        let refused = load.refused
        load.pass(milliseconds: 1_000, rate: 4)
        #expect(load.refused == refused)
        #expect(load.backlog.limit == nil)
    }

    @Test func nobodyIsRefusedForAnElection() throws {
        var load = Load()
        load.pass(milliseconds: 500, rate: 3)
        load.pass(milliseconds: 1_200, rate: 3, speed: 0)
        // What has waited meanwhile is more than the node does in half a second.
        #expect(load.backlog.waiting > 2_500)
        load.pass(milliseconds: 3_000, rate: 3)
        #expect(load.refused == 0)
        #expect(load.backlog.waiting < 500)
    }

    /// Of a node that has had little to do nobody knows what it can.
    @Test func aBurstIsTakenWhole() {
        var load = Load()
        load.pass(milliseconds: 500, rate: 1)
        load.pass(milliseconds: 100, rate: 30)
        #expect(load.backlog.waiting > Backlog.harmless)
        load.pass(milliseconds: 300, rate: 1)
        #expect(load.refused == 0)
    }

    /// Each asks again when it is answered, which takes four seconds.
    @Test func manyClientsOfASlowMachineAreAllAnswered() {
        var backlog = Backlog()
        for _ in 0..<Backlog.harmless { backlog.add() }
        var refused = 0
        for answer in 1...20_000 {
            backlog.remove(answeredAt: 1_000_000_000_000 + UInt64(answer) * 2_000_000)
            if !backlog.hasRoom { refused += 1 }
            backlog.add()
        }
        #expect(refused == 0)
        // They would not be if one more were.
        #expect(!backlog.hasRoom)
    }

    @Test func whatFailsSaysNothingOfHowFastAnswersAre() throws {
        var load = Load()
        load.pass(milliseconds: 3_000, rate: 10)
        var backlog = load.backlog
        let limit = try #require(backlog.limit)
        for _ in 0..<2_000 { backlog.remove(answeredAt: nil) }
        // A fifth of a second late.
        backlog.remove(answeredAt: 1_003_200 * 1_000_000)
        let lower = try #require(backlog.limit)
        #expect(lower < limit)
    }
}
