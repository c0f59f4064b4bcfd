import Consensus
import MultiRaft
import Primitives
import Testing

@Suite struct PromotionTests {
    @Test func aLearnerIsPromotedOnlyOnceItHasAppliedItsLog() throws {
        let settings = RaftSettings(heartbeatTicks: 2, detectsStalls: true)
        let world = World(nodes: 4, founders: 3, groups: 1, raft: settings)
        let group = GroupID(1)
        for _ in 0..<100 where !world.hasLeaders() { world.tickAll() }
        let leader = try #require(world.leader(of: group))
        let learner = Member(ReplicaID(4), node: NodeID(4))
        func order(_ change: GroupOrder.Change) -> OrderOutcome? {
            var outcome: OrderOutcome?
            world.event(leader) { multi in
                let basis = multi.group(group)?.configurationIndex ?? .zero
                outcome = multi.carryOut(
                    GroupOrder(group: group, basis: basis, change: change), wallClock: 1_000)
            }
            return outcome
        }
        #expect(order(.seat([.setLearner(learner)])) == .taken)
        world.tickAll(30)
        #expect(world[leader].multi?.census(of: learner.node).behind == [])

        world.stalledApply = [4]
        world.propose(at: leader)
        world.tickAll(30)
        #expect(world[4].disks[group]?.entries == world[leader].disks[group]?.entries)
        #expect(world[leader].multi?.census(of: learner.node).behind == [group])
        #expect(order(.promote(learner)) == .notInStep)

        world.stalledApply = []
        world.tickAll(15)
        #expect(order(.promote(learner)) == .notInStep, "it has not stored the barrier yet")
        world.settle()
        #expect(order(.promote(learner)) == .taken)
        #expect(world.violations == [])
    }
}
