import MultiRaft
import Primitives
import Testing

/// Nodes 1 to 3 are in three zones, and node 4 shares the first. Each has a capacity of 100 MiB.
@Suite struct CopySpaceTests {
    private static let placement = Placement(
        name: "k", group: GroupID(GroupID.firstPlaced), on: [1, 2, 3].map(NodeID.init), revision: 1)

    private func planner(free: [UInt64], drainsFirst: Bool = false, isFourthShort: Bool = false)
        -> PlacementPlanner
    {
        let members = zip(UInt64(1)..., free).map { number, free in
            var member = MemberUsage(NodeID(number))
            (member.diskTotalBytes, member.diskFreeBytes) = (100 << 20, free << 20)
            member.isShortOfSpace = number == 4 && isFourthShort
            let own: UInt64 = number == 4 ? 0 : 20
            member.replicas = [
                .init(Self.placement.group, bytes: own << 20),
                .init(GroupID(GroupID.firstPlaced + 1), bytes: (100 - free - own) << 20),
            ]
            return member
        }
        var usage = ClusterUsage()
        usage.record(members, placements: [Self.placement], at: 0)
        let nodes = members.map { member in
            let number = member.node.rawValue
            return PlacementPlanner.Node(
                member.node, zone: ZoneID(number % 3 + 1),
                drainsFirst && number == 1 ? .drained : .available)
        }
        return PlacementPlanner(nodes: nodes, placements: [Self.placement], usage: usage)
    }

    @Test func aNewShardGoesWhereItFits() throws {
        let nodes = try planner(free: [40, 40, 40, 25]).nodes(forNew: 3, copying: 20 << 20)
        #expect(nodes.sorted() == [1, 2, 3].map(NodeID.init))
    }

    @Test func aNewShardGivesUpNoZoneToFit() throws {
        let shortage = try #require(throws: PlacementPlanner.Shortage.self) {
            try planner(free: [80, 25, 80, 80]).nodes(forNew: 3, copying: 20 << 20)
        }
        #expect(shortage.node == NodeID(2) && shortage.spareBytes >> 20 == 15)
    }

    @Test(arguments: [(31, false, 1), (29, false, 0), (90, true, 0)] as [(UInt64, Bool, Int)])
    func evenASmallReplicaMovesOnlyWhereItFits(free: UInt64, isShort: Bool, moves: Int) {
        var planner = planner(free: [80, 80, 80, free], drainsFirst: true, isFourthShort: isShort)
        #expect(planner.plan(revision: 2).count == moves)
    }
}
