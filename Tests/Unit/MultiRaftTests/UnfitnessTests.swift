import MultiRaft
import Primitives
import Testing

@Suite struct UnfitnessTests {
    private static let nodes = (1...3).map { NodeID(UInt64($0)) }
    private static let groups = (0..<2).map { GroupID(GroupID.firstPlaced + UInt32($0)) }

    private static func behind(_ numbers: Int...) -> NodeHealth {
        NodeHealth(
            replicas: Dictionary(uniqueKeysWithValues: numbers.map { (groups[$0], .behind) }))
    }

    /// Of three voters that hold both groups.
    private func verdicts(_ states: [NodeHealth], paused: Set<GroupID> = [], drained: Int? = nil)
        -> [Unfitness?]
    {
        var members = Self.nodes.map { ClusterMember($0, role: .voter, addresses: []) }
        if let drained { members[drained].isDrained = true }
        let membership = Membership(members: members)
        let health = ClusterHealth(Dictionary(uniqueKeysWithValues: zip(Self.nodes, states)))
        let safety = ClusterSafety(
            membership, builtIn: [(.system, "system")],
            placements: Self.groups.map {
                Placement(name: "\($0)", group: $0, on: Self.nodes, revision: 1)
            }, zones: [:], isOverridden: false, health: health)
        return Self.nodes.map { node in
            Unfitness(
                of: node,
                sickness: Sickness.allCases.first { ReplicaHealth($0) == health[node].overall },
                paused: paused, membership: membership, health: health, safety: safety)
        }
    }

    @Test func aSickMemberLeavesUnlessItIsNeeded() {
        let (slow, well) = (NodeHealth(.slow), NodeHealth())
        #expect(verdicts([slow, well, well]) == [.sick(.slow), nil, nil])
        #expect(verdicts([slow, NodeHealth(.unreachable), well]) == [nil, nil, nil])
    }

    @Test func aMemberLeavesForAnyReplicaThatServesItsClientsLate() {
        let well = NodeHealth()
        #expect(verdicts([Self.behind(1), well, well]) == [.lagging(replicas: 1), nil, nil])
        #expect(verdicts([Self.behind(0, 1), well, well])[0] == .lagging(replicas: 2))
        #expect(verdicts([Self.behind(1), well, well], paused: [Self.groups[1]])[0] == nil)
    }

    @Test func atMostAMinorityLeavesAndAnUndrainedVoterStays() {
        let states =
            [Self.behind(0), Self.behind(1)]
            + [ReplicaHealth.healthy, .slow, .hung, .unreachable].map { NodeHealth($0) }
        for number in 0..<216 {
            let chosen = [number % 6, number / 6 % 6, number / 36].map { states[$0] }
            let running = chosen.indices.filter { chosen[$0].overall != .unreachable }
            for drained in [nil, 0] {
                let found = verdicts(chosen, drained: drained)
                let leaving = running.filter { found[$0] != nil }
                #expect(leaving.count <= 1, "\(chosen)")
                #expect(
                    leaving.isEmpty || running.contains { found[$0] == nil && $0 != drained },
                    "\(chosen)")
            }
        }
    }
}
