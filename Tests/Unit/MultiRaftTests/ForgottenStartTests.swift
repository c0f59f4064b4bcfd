import Consensus
import MultiRaft
import Primitives
import Testing

/// A disk loses the newest that it had synced, and nothing on it says so: among it, that a peer had started anew.
@Suite struct ForgottenStartTests {
    @Test func whoHasStartedAnewIsNotTakenForOneThatHasForgotten() throws {
        let group = GroupID(1)
        let world = World(groups: 1, raft: RaftSettings(heartbeatTicks: 2))
        while !world.hasLeaders() { world.tickAll() }
        world.tickAll(20)
        let leader = try #require(world.leader(of: group))
        let others = world.ids.filter { $0 != leader }
        let (forgetful, restarted) = (others[0], others[1])
        let earlier = world[forgetful].disks[group]!.peers
        #expect(
            earlier.contains {
                $0.replica == ReplicaID(UInt64(restarted)) && $0.incarnation == 1
            })
        world.crash(restarted)
        world.start(restarted)
        world.tickAll(20)
        // It lacks an entry, so that the other one leads next.
        world.isolate(restarted)
        let written = world.propose(at: leader)
        world.settle()
        #expect(world[leader].answered == [written])

        world.crash(leader)
        world.crash(forgetful)
        world[forgetful].disks[group]!.peers = earlier
        world.heal()
        world.start(forgetful)
        var patience = 1_000
        while patience > 0, world.leader(of: group) != forgetful {
            world.tickAll()
            patience -= 1
        }
        world.tickAll(40)
        #expect(world.leader(of: group) == forgetful)
        #expect(world[restarted].multi!.group(group)!.standing == .trusted)
        #expect(world.commands(group, at: restarted).count == 1)
        #expect(world.violations == [])
    }
}
