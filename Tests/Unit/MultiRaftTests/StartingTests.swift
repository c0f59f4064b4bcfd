import Consensus
import MultiRaft
import Primitives
import Testing

/// A cluster starts with more groups than it could elect leaders for at once.
@Suite struct StartingTests {
    private static let first = MultiRaftSettings().startsAtFirst
    private static let timeout = HibernationTests.timeout

    @Test func groupsBeginInTurnAndWhoIsAskedForDoesNotWait() {
        let groups = Self.first * 6
        let world = World(groups: groups, raft: HibernationTests.raft)
        for id in world.ids { #expect(world[id].multi!.activeCount == Self.first, "node \(id)") }
        let sequence = world.propose(groups, at: 2)
        #expect(world[2].multi!.activeCount == Self.first + 1)

        var answeredAt: Int?
        var ledAt: Int?
        for tick in 1...20 * Self.timeout {
            world.tickAll()
            if answeredAt == nil, world[2].answered == [sequence] { answeredAt = tick }
            if ledAt == nil, world.hasLeaders() { ledAt = tick }
            if ledAt != nil, world.running.allSatisfy({ world[$0].multi!.activeCount == 0 }) {
                break
            }
        }
        #expect((answeredAt ?? .max) <= 2 * Self.timeout)
        #expect((ledAt ?? 0) > 2 * Self.timeout, "or there was no turn to wait for")
        for id in world.ids { #expect(world[id].multi!.activeCount == 0, "node \(id)") }
        #expect(world.violations == [])
    }

    /// Nobody answers the first: the others begin all the same, twice as many at once each time, unless the node does
    /// not keep up.
    @Test func aNodeAloneBeginsAllItsGroups() {
        let groups = Self.first * 5
        let world = World(groups: groups, raft: HibernationTests.raft)
        for id in world.ids { world.crash(id) }
        world.network = []
        world.start(1)
        func begun() -> Int { world[1].multi!.activeCount }
        #expect(begun() == Self.first)
        world.event(1) { $0.skippedTicks(1) }
        world.tickAll(Self.timeout - 1)
        #expect(begun() == Self.first)
        // Half as many, then as many, then twice as many; and nobody waits for the first any longer.
        world.tickAll(Self.timeout + 1)
        #expect(begun() == 3 * Self.first)
        world.tickAll(4 * Self.timeout)
        #expect(begun() == groups)
        #expect(world.violations == [])
    }
}
