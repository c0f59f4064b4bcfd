import Consensus
import MultiRaft
import Primitives
import Testing

/// Thousands of groups sit on a node that is lost: whoever need not do anything does nothing, and
/// whoever must does no more than that.
@Suite struct DrowsyTests {
    private static let timeout = HibernationTests.timeout
    private static let heartbeat = HibernationTests.raft.heartbeatTicks

    private static func led(by id: Int, in world: World) -> [GroupID] {
        let groups = world.groupIDs.filter { world.leader(of: $0) == id }
        #expect(!groups.isEmpty)
        return groups
    }

    @Test func groupsThatKeepTheirQuorumSleepThroughTheLossOfANode() {
        let world = HibernationTests.asleep(groups: 60)
        let kept = Self.led(by: 1, in: world) + Self.led(by: 2, in: world)
        world.crash(3)
        for _ in 0..<4 * Self.timeout {
            world.tickAll()
            for id in [1, 2] {
                #expect(kept.allSatisfy { world[id].multi!.isAsleep($0) }, "node \(id)")
            }
        }
        #expect(world.hasLeaders())
        #expect(world.violations == [])
    }

    /// Each loss alone leaves a quorum; both together do not.
    @Test func aSleepingLeaderCountsAllNodesThatAreLost() {
        let world = HibernationTests.asleep(groups: 60, nodes: 5)
        let led = Self.led(by: 1, in: world)
        for id in [3, 4] {
            world.crash(id)
            world.tickAll(4 * Self.timeout)
            #expect(led.allSatisfy { world[1].multi!.isAsleep($0) })
        }
        world.crash(5)
        world.tickAll(4 * Self.timeout)
        #expect(led.allSatisfy { world[1].multi!.group($0)!.role != .leader })
        #expect(world.violations == [])
    }

    @Test func groupsOfALostNodeSleepAgainAsSoonAsTheyAreLed() {
        let world = HibernationTests.asleep(groups: 60)
        let lost = Self.led(by: 1, in: world)
        world.crash(1)
        var ticks = 0
        while !world.hasLeaders(), ticks < 4 * Self.timeout {
            world.tickAll()
            ticks += 1
        }
        // What members have acknowledged is told three times; then comes the lullaby.
        world.tickAll(6 * Self.heartbeat)
        for id in [2, 3] { #expect(world[id].multi!.activeCount == 0, "node \(id)") }

        // Who is asked for something stays awake: more may follow.
        world.propose(Int(lost[0].rawValue), at: 2)
        world.tickAll(HibernationTests.raft.hibernationTicks! - 1)
        for id in [2, 3] { #expect(world[id].multi!.activeCount == 1, "node \(id)") }
        world.tickAll(4 * Self.heartbeat)
        for id in [2, 3] { #expect(world[id].multi!.activeCount == 0, "node \(id)") }
        #expect(world.violations == [])
    }

    @Test func aGroupThatIsAwakeIsToldOnlyOfTicksThatDoSomething() {
        let awake = RaftSettings(electionTimeoutTicks: Self.timeout, heartbeatTicks: Self.heartbeat)
        let world = World(groups: 30, raft: awake)
        world.tickAll(10 * Self.timeout)
        #expect(world.hasLeaders())
        let before = world.ids.map { world[$0].multi!.counters.groupTicks }
        let ticks = 100 * Self.timeout
        world.tickAll(ticks)
        for id in world.ids {
            let told = Int(world[id].multi!.counters.groupTicks - before[id - 1])
            let led = world.groupIDs.count { world.leader(of: $0) == id }
            // A leader's heartbeats, and once in an election timeout a look at who knows of its start.
            #expect(told >= led * ticks / Self.heartbeat, "node \(id): \(told)")
            #expect(
                told <= led * ticks / Self.heartbeat + 2 * world.groupIDs.count * ticks
                    / Self.timeout,
                "node \(id): \(told)")
        }
        #expect(world.violations == [])
    }
}
