import MultiRaft
import Primitives
import Testing

@Suite struct QuorumClockTests {
    private static let second: Int64 = 1_000_000
    private static let year = 365 * 86_400 * second
    /// The true time when the monotonic clock reads `now`.
    private static let time: Int64 = 1_800_000_000 * second
    private static let now: UInt64 = 50_000_000

    /// Node 1's view of a cluster of voters. A peer's error is nil when it has never responded.
    private static func clock(peers: [Int64?], roundTrip: UInt64 = 0) -> QuorumClock {
        let voters = (0...peers.count).map { NodeID(UInt64($0 + 1)) }
        var clock = QuorumClock(own: voters[0])
        clock.update(voters: voters, members: voters, now: now)
        for case (let peer, let error?) in zip(voters.dropFirst(), peers) {
            clock.receivedResponse(
                from: peer, wallClock: UInt64(time + error), requestedAt: now - roundTrip, now: now)
        }
        return clock
    }

    /// The error of the timestamp that node 1 assigns when its own clock is wrong by `own`.
    private static func error(_ clock: QuorumClock, own: Int64, later: Int64 = 0) -> Int64 {
        let wall = UInt64(time + later + own)
        return Int64(clock.bounded(wallClock: wall, now: now + UInt64(later))) - time - later
    }

    private static func alarms(_ clock: QuorumClock, own: Int64) -> [UInt64] {
        clock.reports(wallClock: UInt64(time + own), now: now).filter(\.isOutOfBounds)
            .map(\.member.rawValue)
    }

    @Test(arguments: [year, -year, second, -second])
    func aStepOfTheOwnClockIsCorrectedWithoutAnotherProbe(step: Int64) {
        let clock = Self.clock(peers: [0, 0])
        #expect(Self.error(clock, own: step, later: 700_000) == 0)
        #expect(Self.alarms(clock, own: step) == [1])
    }

    @Test func aClockWithinTheLimitIsUsedAsItIs() {
        let clock = Self.clock(peers: [0, 0])
        #expect(Self.error(clock, own: 400_000) == 400_000)
        #expect(Self.alarms(clock, own: 400_000).isEmpty)
    }

    @Test(arguments: [year, -year])
    func aPeerWithAWrongClockAloneHasTheAlarm(wrong: Int64) {
        let clock = Self.clock(peers: [wrong, 0])
        #expect(Self.error(clock, own: 0) == 0)
        let reports = clock.reports(wallClock: UInt64(Self.time), now: Self.now)
        #expect(reports.map(\.offset) == [0, wrong, 0])
        #expect(Self.alarms(clock, own: 0) == [2])
    }

    /// A timestamp in the past is overtaken by the next correct one; one in the future stays.
    @Test func ofTwoClocksThatDisagreeTheEarlierIsUsed() {
        #expect(Self.error(Self.clock(peers: [0, nil]), own: Self.year) == 0)
        #expect(Self.error(Self.clock(peers: [Self.year, nil]), own: 0) == 0)
        #expect(Self.alarms(Self.clock(peers: [Self.year, nil]), own: 0) == [1, 2])
    }

    @Test func aSingleNodeTrustsItsClock() {
        #expect(Self.error(Self.clock(peers: []), own: Self.year) == Self.year)
        #expect(Self.alarms(Self.clock(peers: []), own: Self.year).isEmpty)
    }

    @Test func aRequestBoundsTheClockUntilTheFirstRoundTrip() {
        var clock = Self.clock(peers: [nil, nil])
        clock.receivedRequest(from: NodeID(2), wallClock: UInt64(Self.time), now: Self.now)
        #expect(Self.error(clock, own: Self.year) == 0)
    }

    @Test func delayedProbesAreNotTakenForWrongClocks() {
        #expect(
            Self.alarms(Self.clock(peers: [-9_000_000, 0], roundTrip: 9_000_000), own: 0) == [])
        var clock = Self.clock(peers: [0, 0])
        // This node was paused for 30 s while these were in flight.
        for peer in [NodeID(2), NodeID(3)] {
            let resumed = Self.now + 30_000_000
            clock.receivedRequest(from: peer, wallClock: UInt64(Self.time), now: resumed)
            clock.receivedResponse(
                from: peer, wallClock: UInt64(Self.time), requestedAt: Self.now, now: resumed)
        }
        #expect(Self.error(clock, own: 0, later: 30_000_000) == 0)
        #expect(abs(Self.error(clock, own: 5_000_000, later: 30_000_000)) < 20_000)
    }

    @Test func aCorrectedPeerIsBelievedAtOnce() {
        var clock = Self.clock(peers: [Self.year, 0])
        clock.receivedResponse(
            from: NodeID(2), wallClock: UInt64(Self.time), requestedAt: Self.now, now: Self.now)
        #expect(Self.alarms(clock, own: 0).isEmpty)
    }

    @Test func noMinorityOfWrongClocksMovesATimestampBeyondTheLimit() {
        var generator = SeededGenerator(seed: 18)
        for _ in 0..<2_000 {
            let count = Int.random(in: 3...7, using: &generator)
            var errors = (0..<count).map { _ in
                Int64.random(in: -1_000...1_000, using: &generator)
            }
            for index in errors.indices.shuffled(using: &generator).prefix((count - 1) / 2) {
                let scale = Bool.random(using: &generator) ? Self.second : Self.year
                errors[index] = Int64.random(in: (-scale)...scale, using: &generator)
            }
            let clock = Self.clock(peers: Array(errors.dropFirst()))
            let error = Self.error(clock, own: errors[0])
            #expect(abs(error) <= QuorumClock.offsetMax + 1_000, "\(errors)")
        }
    }
}
