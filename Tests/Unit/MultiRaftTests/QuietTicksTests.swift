import Consensus
import MultiRaft
import Primitives
import Testing

/// A node's shell sleeps through ticks that only count.
@Suite struct QuietTicksTests {
    /// As nodes have them, and always awake.
    private static let awake = RaftSettings(electionTimeoutTicks: 50, heartbeatTicks: 5)

    /// Asks the node itself, so that it goes on with what its groups have answered.
    ///
    /// - Returns: how many ticks are quiet, and what they do all the same.
    private static func quietTicks(of id: Int, in world: World) -> (count: Int, deeds: [String]) {
        let count = world[id].multi!.quietTicks()
        guard count > 0 else { return (0, []) }
        let before = world[id].multi!
        var ticked = before
        for _ in 0..<count { ticked.ticked(now: world.now) }
        let effects = ticked.endTurn(now: world.now, wallClock: 1_000)
        var deeds: [String] = []
        if !effects.isEmpty { deeds.append("\(effects)") }
        // No group is told of them, so none has changed.
        if ticked.counters != before.counters { deeds.append("\(ticked.counters)") }
        if ticked.activeCount != before.activeCount { deeds.append("\(ticked.activeCount) awake") }
        return (count, deeds.map { "node \(id), \(count) ticks after \(before.ticks): \($0)" })
    }

    /// Elections, requests, losses, deadlines and sleep, all at once.
    @Test(arguments: 0..<(isThorough ? 20 : 6) as Range<UInt64>)
    func quietTicksDoNothingWhateverHappensAround(seed: UInt64) {
        let world = World(groups: 3, raft: HibernationTests.raft, seed: 2_000 + seed)
        (world.loss, world.repetition, world.delay, world.lag) = (3, 5, 10, 20)
        var deeds: [String] = []
        var quietWhileAwake = 0
        func look() {
            for id in world.running {
                let quiet = Self.quietTicks(of: id, in: world)
                deeds += quiet.deeds
                if world[id].multi!.activeCount > 0 { quietWhileAwake += quiet.count }
            }
        }
        for _ in 0..<900 where deeds.isEmpty {
            world.tickAll()
            look()
            let id = Int(world.generator.next() % 3) + 1
            let group = Int(world.generator.next() % 3) + 1
            switch world.generator.next() % 150 {
            case 0: world.isolate(id)
            case 1, 2: world.heal()
            case 3 where world.running.count == 3: world.crash(id)
            case 4, 5: for id in world.ids where world[id].multi == nil { world.start(id) }
            case 6...9 where world[id].multi != nil: world.propose(group, at: id)
            case 10...15:
                let wait = world.generator.next() % 20
                world.event(id) { multi in
                    let tick = multi.ticks + wait
                    multi.setWakeDeadline(GroupID(UInt32(group)), atTick: tick)
                }
            default: continue
            }
            look()
        }
        #expect(deeds == [], "seed \(seed)")
        #expect(quietWhileAwake > 0, "seed \(seed)")
        #expect(world.violations == [], "seed \(seed)")
    }

    @Test func aNodeThatIsAwakeWithoutWorkHasQuietTicksAheadMostOfTheTime() {
        let world = World(groups: 1, raft: Self.awake)
        world.tickAll(500)
        #expect(world.hasLeaders())
        var quiet = [0, 0, 0]
        for _ in 0..<500 {
            world.tickAll()
            for id in world.ids where Self.quietTicks(of: id, in: world).count > 0 {
                quiet[id - 1] += 1
            }
        }
        // All but the ticks before heartbeats leave, and those before a leader's group has its own ready.
        #expect(quiet.allSatisfy { $0 > 250 }, "\(quiet)")
        #expect(world.violations == [])
    }

    @Test func aCommandThatCouldNotLeaveEndsThem() throws {
        let world = World(groups: 1, raft: Self.awake)
        world.tickAll(500)
        let leader = try #require(world.leader(of: GroupID(1)))
        let follower = leader % 3 + 1
        var patience = 100
        while world[follower].multi!.quietTicks() == 0, patience > 0 {
            world.tickAll()
            patience -= 1
        }
        #expect(patience > 0)
        world.sent = []
        let sequence = world.propose(at: follower)
        world.network = []
        let forward = try #require(world.sent.first)
        world.event(follower) { $0.undelivered(forward.batch, to: forward.to) }
        let quiet = world[follower].multi!.quietTicks()
        #expect(quiet == 0)
        world.tickAll()
        #expect(world[follower].answered == [sequence])
        #expect(world.violations == [])
    }
}
