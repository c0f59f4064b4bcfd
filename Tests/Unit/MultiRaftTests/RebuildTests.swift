import Primitives
import Testing

@testable import MultiRaft

@Suite struct RebuildTests {
    private typealias Condition = PlacementPlanner.Node.Condition
    private static let group = GroupID(GroupID.firstPlaced)

    private func placement(wanted: Int = 3) -> Placement {
        Placement(
            name: "k", group: Self.group, on: [1, 2, 3].map { NodeID($0) }, wanted: wanted,
            revision: 1)
    }

    /// Nodes are numbered from 1, and `zones` has a letter for each.
    private func plan(
        _ placement: Placement, zones: String, _ conditions: [UInt64: Condition],
        quarantined: UInt64 = 0, slow: UInt64 = 0
    ) -> Placement? {
        let nodes = zip(UInt64(1)..., zones.utf8).map { id, zone in
            PlacementPlanner.Node(
                NodeID(id), zone: ZoneID(UInt64(zone)), conditions[id] ?? .available,
                health: id == quarantined
                    ? NodeHealth(replicas: [Self.group: .quarantined])
                    : id == slow ? NodeHealth(.slow, replicas: [Self.group: .behind]) : nil)
        }
        var planner = PlacementPlanner(nodes: nodes, placements: [placement])
        return planner.plan(revision: 2).first
    }

    @Test func aLostReplicaVotesUntilItsSuccessorInTheZoneHasJoined() throws {
        let next = try #require(plan(placement(), zones: "abcba", [1: .lost]))
        #expect(next.nodes(.joining) == [NodeID(5)] && next.nodes(.serving).count == 3)
        #expect(next.replica(on: NodeID(5))?.replaces == next.replica(on: NodeID(1))?.id)
    }

    @Test func nothingMovesWithoutAMajorityOrAMemberInTheZone() {
        #expect(plan(placement(), zones: "abca", [1: .down]) == nil)
        #expect(plan(placement(), zones: "abcb", [1: .lost]) == nil)
        #expect(plan(placement(), zones: "abca", [1: .lost, 4: .drained]) == nil)
        #expect(plan(placement(), zones: "abca", [1: .lost, 2: .idle]) == nil)
        #expect(plan(placement(), zones: "abca", [1: .lost], quarantined: 2) == nil)
    }

    @Test func aCopyToADrainedMemberIsGivenUpIfItsDiskIsSlow() throws {
        let begun = try #require(plan(placement(), zones: "abca", [1: .lost]))
        let next = plan(begun, zones: "abca", [1: .lost, 4: .drained], slow: 4)
        #expect(next?.nodes(.leaving) == [NodeID(4)])
    }

    @Test func aRebuildIsGivenUpWhenItsTargetOrItsMajorityIsLost() throws {
        let begun = try #require(plan(placement(), zones: "abca", [1: .lost]))
        for node: UInt64 in [2, 4] {
            #expect(plan(begun, zones: "abca", [1: .lost, node: .idle]) == nil)
            #expect(
                plan(begun, zones: "abca", [1: .lost, node: .lost])?.nodes(.leaving) == [NodeID(4)])
        }
    }

    @Test(arguments: UInt64(1)...3)
    func aLowerCountKeepsAReplicaThatCanVote(kept: UInt64) {
        let (first, second) = (kept % 3 + 1, (kept + 1) % 3 + 1)
        let next = plan(
            placement(wanted: 1), zones: "abc", [kept: .drained, first: .down], quarantined: second)
        #expect(next?.nodes(.serving) == [NodeID(kept)])
    }

    @Test(arguments: UInt64(1)...10)
    func everyReplicaOfALostNodeEndsInItsZone(seed: UInt64) {
        var model = PlacementModel(nodes: 9, seed: seed)
        model.create(20)
        let index = Int(seed % 9)
        let dead = model.nodes[index].id
        #expect(model.count(on: dead.rawValue) > 0)
        model.nodes[index].condition = .lost
        model.settle(votersMin: 3)
        #expect(model.count(on: dead.rawValue) == 0)
        #expect(model.placements.allSatisfy { $0.isSettled && model.zones(of: $0) == 3 })
    }

    @Test func theDelayRunsOnlyWhileTheZoneIsReachableAndTheMemberIsNotDrained() {
        var membership = Membership(
            members: (1...3).map { ClusterMember(NodeID($0), role: .voter, addresses: []) })
        membership.autopilotSeconds = 10
        let zones = [NodeID(1): ZoneID(1), NodeID(2): ZoneID(1), NodeID(3): ZoneID(2)]
        var tracker = SilenceTracker()
        func lost(at seconds: Int, reachable: [UInt64]) -> [UInt64] {
            tracker.observeLost(
                membership, reachable: Set(reachable.map { NodeID($0) }), zones: zones,
                at: .seconds(seconds)
            ).map(\.rawValue)
        }
        #expect(lost(at: 0, reachable: [3]).isEmpty)
        #expect(lost(at: 100, reachable: [3]).isEmpty)
        #expect(lost(at: 101, reachable: [2, 3]).isEmpty)
        #expect(lost(at: 110, reachable: [2, 3]).isEmpty)
        #expect(lost(at: 111, reachable: [2, 3]) == [1])
        membership.autopilotSeconds = nil
        #expect(lost(at: 112, reachable: [2, 3]).isEmpty)
        membership.autopilotSeconds = 10
        membership.members[0].isDrained = true
        #expect(lost(at: 113, reachable: [2, 3]).isEmpty)
    }
}
