import Consensus
import MultiRaft
import Primitives
import Testing

/// The leader checks the planner's move against what it knows now.
@Suite struct PlacementTransferTests {
    enum Obstacle: CaseIterable {
        case none, oldTerm, silentTarget, stalledTarget, preferredLeader
    }

    @Test(arguments: Obstacle.allCases) func aLeaderHandsOverOnlyToItsEqual(obstacle: Obstacle)
        throws
    {
        let raft = RaftSettings(
            electionTimeoutTicks: 10, heartbeatTicks: 1, makesSnapshots: false, detectsStalls: true)
        let (world, group) = (World(groups: 1, raft: raft), GroupID(1))
        world.tickAll(40)
        let leader = try #require(world.leader(of: group))
        let target = leader % 3 + 1
        var term = try #require(world[leader].multi?.group(group)?.term)
        switch obstacle {
        case .none: break
        case .oldTerm: term = Term(term.rawValue - 1)
        case .silentTarget: world.isolate(target)
        case .stalledTarget: world.stalledApply = [target]
        case .preferredLeader:
            let member = Member(ReplicaID(UInt64(leader)), priority: 1)
            world.event(leader) {
                _ = $0.change(group, .change([.setVoter(member)], leave: .automatic), wallClock: 1)
            }
        }
        _ = world.propose(at: leader)
        world.tickAll(30)
        let move = LeaderMove(
            group: group, from: world[leader].id, term: term, to: world[target].id)
        var hasBegun = false
        world.event(leader) { hasBegun = $0.transferLeadership(for: move) }
        world.tickAll(3)
        #expect(hasBegun == (obstacle == .none))
        #expect(world.leader(of: group) == (hasBegun ? target : leader))
    }
}
