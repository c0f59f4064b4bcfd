import Consensus
import MultiRaft
import Primitives
import Testing

/// Where groups are led while a relay connects two nodes.
@Suite struct CutLeaderTests {
    private let cut = [CutLink(NodeID(1), NodeID(2))]

    /// Its groups sleep.
    private func makeWorld(nodes: Int = 3) throws -> World {
        let raft = RaftSettings(
            electionTimeoutTicks: 10, heartbeatTicks: 1, makesSnapshots: false, hibernationTicks: 50
        )
        let world = World(nodes: nodes, groups: 4, raft: raft)
        world.tickAll(40)
        try moveLeaders(of: world, to: 1)
        world.tickAll(80)
        return world
    }

    private func moveLeaders(of world: World, to node: Int) throws {
        for group in world.groupIDs {
            world.event(try #require(world.leader(of: group))) {
                _ = $0.transfer(group, to: ReplicaID(UInt64(node)))
            }
        }
        world.tickAll(3)
        try #require(leaders(world) == [node])
    }

    private func leaders(_ world: World) -> Set<Int?> { Set(world.groupIDs.map(world.leader)) }

    private func run(_ world: World, timeouts: Int, cuts: [CutLink], unfit: Set<NodeID> = []) {
        for _ in 0..<timeouts {
            for id in world.running { world.event(id) { $0.avoid(cuts: cuts, unfit: unfit) } }
            world.tickAll(10)
        }
    }

    @Test func leadersMoveOnceToTheNodeThatReachesBoth() throws {
        let world = try makeWorld()
        run(world, timeouts: 1, cuts: cut)
        #expect(leaders(world) == [3])
        let terms = { world.groupIDs.map { world[3].multi?.group($0)?.term } }
        let before = terms()
        run(world, timeouts: 20, cuts: cut)
        run(world, timeouts: 5, cuts: [])
        #expect(terms() == before)
    }

    @Test func theNodeWithTheFewestCutsLeads() throws {
        let world = try makeWorld(nodes: 5)
        let cuts = cut + [CutLink(NodeID(1), NodeID(3)), CutLink(NodeID(2), NodeID(4))]
        run(world, timeouts: 1, cuts: cuts)
        #expect(leaders(world) == [5])
    }

    @Test func aDrainedRelayIsNotMadeTheLeader() throws {
        let world = try makeWorld()
        run(world, timeouts: 5, cuts: cut, unfit: [NodeID(3)])
        #expect(leaders(world) == [1])
    }

    @Test func aLeaderThatIsMovedBackLeavesAgainAfterAPause() throws {
        let world = try makeWorld()
        run(world, timeouts: 1, cuts: cut)
        try moveLeaders(of: world, to: 1)
        run(world, timeouts: 1, cuts: cut)
        #expect(leaders(world) == [1])
        run(world, timeouts: 3, cuts: cut)
        #expect(leaders(world) == [3])
    }
}
