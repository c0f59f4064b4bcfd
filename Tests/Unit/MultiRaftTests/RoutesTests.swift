import MultiRaft
import Primitives
import Testing

/// What can be stopped while a link is cut. Each member has the zone of its number.
@Suite struct RoutesTests {
    private func membership(voters: UInt64, learners: UInt64 = 0) -> Membership {
        Membership(
            members: (1...voters + learners).map {
                ClusterMember(
                    NodeID($0), role: $0 <= voters ? .voter : .learner, addresses: ["\($0)"])
            })
    }

    private func health(_ members: Membership, cuts: [(UInt64, UInt64)], down: Set<UInt64> = [])
        -> ClusterHealth
    {
        var health = ClusterHealth()
        for node in members.members.map(\.node) where !down.contains(node.rawValue) {
            health.nodes[node] = NodeHealth()
        }
        health.cuts = cuts.map { CutLink(NodeID($0), NodeID($1)) }
        return health
    }

    private func safety(_ members: Membership, cuts: [(UInt64, UInt64)], down: Set<UInt64> = [])
        throws -> GroupSafety
    {
        let zones = Dictionary(
            uniqueKeysWithValues: members.members.map { ($0.node, ZoneID($0.node.rawValue)) })
        let all = ClusterSafety(
            members, builtIn: [(.system, "system")], placements: [], zones: zones,
            isOverridden: false,
            health: health(members, cuts: cuts, down: down))
        return try #require(all[.system])
    }

    @Test func theOnlyRelayIsNeeded() throws {
        let three = membership(voters: 3)
        let cut = try safety(three, cuts: [(1, 2)])
        #expect(cut.isAvailable && cut.isDegraded)
        #expect(cut.neededMembers == [NodeID(3)] && cut.neededZones == [ZoneID(3)])
        #expect(try !safety(three, cuts: [(1, 2)], down: [3]).isAvailable)
        #expect(try !safety(three, cuts: []).isDegraded)
    }

    @Test func aMemberWithoutAVoteRelaysToo() throws {
        let four = membership(voters: 3, learners: 1)
        #expect(try safety(four, cuts: [(1, 2)]).neededMembers == [])
        #expect(try safety(four, cuts: [(1, 2), (1, 4)]).neededMembers == [NodeID(3)])
        #expect(
            try safety(four, cuts: [(1, 2)], down: [3]).neededMembers
                == [1, 2, 4].map { NodeID($0) })
    }

    @Test func fiveVotersNeedOneThatReachesTwoOthers() throws {
        let five = try safety(membership(voters: 5), cuts: [(1, 2), (1, 3)])
        #expect(five.neededMembers == [])
        #expect(five.survives(losing: [NodeID(3), NodeID(5)]))
        #expect(!five.survives(losing: [NodeID(4), NodeID(5)]))
    }

    @Test func theLastRelayIsNotDrainedOrRemoved() throws {
        let before = membership(voters: 5)
        let nodes = Set(before.members.map(\.node))
        var running = MembershipHealth(started: nodes, alive: nodes)
        running.caughtUp = nodes
        func refusal(_ request: MembershipRequest, down: Set<UInt64> = []) -> MembershipRefusal? {
            do throws(MembershipRefusal) {
                try before.granting(request, running).checkRelays(
                    after: request, since: before,
                    health(before, cuts: [(1, 2), (1, 3)], down: down))
                return nil
            } catch {
                return error
            }
        }
        func drain(_ ids: UInt64...) -> MembershipRequest {
            .maintenance(.drain(ids.map { NodeID($0) }))
        }
        let last = MembershipRefusal.maintenance(
            .lastRelay(NodeID(4), of: CutLink(NodeID(1), NodeID(2))))
        #expect(refusal(drain(4)) == nil && refusal(.remove(NodeID(4))) == nil)
        #expect(refusal(drain(4, 5)) == last)
        #expect(
            refusal(drain(4), down: [5]) == last && refusal(.remove(NodeID(4)), down: [5]) == last)
        #expect(refusal(.remove(NodeID(5)), down: [5]) == nil)
        #expect(refusal(drain(1, 4), down: [5]) == nil)
    }
}
