import Consensus
import Foundation
import MultiRaft
import Primitives
import Testing

@Suite struct PlacementBalanceTests {
    @Test func oneLargeReplicaWeighsAsMuchAsManySmallOnes() {
        var model = PlacementLoadModel(nodes: 2, zones: 1)
        model.create(mebibytes: 1_000, on: [1])
        for number in 0..<9 { model.create(mebibytes: 100, on: [number < 4 ? 1 : 2]) }
        model.settle()
        #expect(model.sizes == [1_000, 900])
        let planner = PlacementPlanner(
            nodes: model.cluster.nodes, placements: model.cluster.placements, usage: model.usage)
        #expect(planner.nodes(forNew: 1) == [NodeID(2)])
    }

    @Test func emptyKeyspacesAreSpreadByNumber() {
        var model = PlacementLoadModel(nodes: 9)
        for number in 0..<30 { model.create(mebibytes: Double(number), on: [1, 2, 3]) }
        model.settle(votersMin: 3)
        #expect((1...9).allSatisfy { model.cluster.count(on: $0) == 10 })
        #expect(model.cluster.moves == 60)
    }

    @Test func aVoterWithLargeBuiltInKeyspacesGetsLess() {
        var model = PlacementLoadModel(nodes: 2, zones: 1)
        for number in 0..<6 as Range<UInt64> { model.create(mebibytes: 500, on: [number % 2 + 1]) }
        model.report = { member in
            var member = member
            if member.node == NodeID(1) {
                member.replicas.append(.init(GroupID(1), bytes: 2 << 30))
            }
            return member
        }
        model.settle()
        #expect(model.sizes == [500, 2_500])
    }

    @Test func aNewNodeGetsItsShareOfTheBusyReplicas() {
        var model = PlacementLoadModel(nodes: 2, zones: 1)
        for rate in [0, 0, 0, 0, 500, 500] as [Double] { model.create(rate: rate, on: [1]) }
        model.settle()
        #expect(model.loads == [500, 500] && model.cluster.moves == 3)
    }

    @Test func balanceNeverCostsAZone() {
        var model = PlacementLoadModel(nodes: 4)
        for _ in 0..<4 { model.create(mebibytes: 500, on: [1, 2, 3]) }
        model.settle(votersMin: 3)
        #expect(model.sizes == [1_000, 2_000, 2_000, 1_000])
    }

    @Test(arguments: [(400, 0.0), (1_000, 500)] as [(UInt64, Double)])
    func aReplicaGoesOnlyWhereItFits(freeMebibytes: UInt64, moved: Double) {
        var model = PlacementLoadModel(nodes: 2, zones: 1)
        for _ in 0..<2 { model.create(mebibytes: 500, on: [1]) }
        model.report = { member in
            var member = member
            (member.diskTotalBytes, member.diskFreeBytes) = (4 << 30, freeMebibytes << 20)
            return member
        }
        model.settle()
        #expect(model.sizes[1] == moved)
    }

    @Test func withoutMeasurementsOnlyDrainsMoveReplicas() {
        var model = PlacementLoadModel(nodes: 2, zones: 1)
        model.create(mebibytes: 900, on: [1])
        for _ in 0..<9 { model.create(mebibytes: 100, on: [2]) }
        model.report = { _ in nil }
        model.settle()
        #expect(model.cluster.moves == 0)
        model.cluster.nodes[0].condition = .drained
        model.settle()
        #expect(model.sizes == [0, 1_800])
    }

    @Test func aSizeFallsSlowlyButIsNotInherited() {
        var model = PlacementLoadModel(nodes: 1)
        model.create(mebibytes: 1_000, on: [1])
        model.poll()
        model.demands[0].bytes = 0
        model.poll()
        let group = model.cluster.placements[0].group
        #expect(model.usage.groups[group]?.bytes ?? 0 > 990 << 20)
        var later = model
        for _ in 0..<720 { later.poll() }
        #expect(later.usage.groups[group]?.bytes ?? .max < 10 << 20)
        model.cluster.placements[0] = Placement(
            name: "k0", group: group, on: [NodeID(1)], revision: 99)
        model.poll()
        #expect(model.usage.groups[group]?.bytes == 0)
    }

    /// Six groups of the same rate, all led by node 1.
    private static func busy(rate: Double = 300, zones: Int = 3) -> PlacementLoadModel {
        var model = PlacementLoadModel(nodes: 3, zones: zones)
        for _ in 0..<6 { model.create(rate: rate, on: [1, 2, 3]) }
        return model
    }

    @Test(arguments: [(300, [600, 600, 600]), (3, [18, 0, 0])] as [(Double, [Double])])
    func busyLeadersAreSpread(rate: Double, loads: [Double]) {
        var model = Self.busy(rate: rate)
        model.settle()
        #expect(model.loads == loads)
    }

    @Test func leadersStayInThePreferredZone() {
        var model = Self.busy(zones: 2)
        model.preferred = ZoneID(1)
        model.settle()
        #expect(model.loads == [900, 0, 900])
        // Raft is about to move them, and balancing does not get in its way.
        model = Self.busy()
        model.preferred = ZoneID(2)
        model.settle()
        #expect(model.transfers == 0)
    }

    @Test func drainedAndStalledMembersGetNoLeaders() {
        var model = Self.busy()
        model.cluster.nodes[1].condition = .drained
        model.settle()
        #expect(model.loads == [900, 0, 900])
        model = Self.busy()
        model.report = { member in
            var member = member
            member.hasStalled = member.node == NodeID(3)
            return member
        }
        model.settle()
        #expect(model.loads == [900, 900, 0])
    }

    @Test func aNewLeaderIsLeftAloneForAWhile() {
        var model = Self.busy()
        model.settle()
        for index in 0..<6 { model.elect(NodeID(2), in: index) }
        let moved = (0..<7).map { _ in model.step() }
        #expect(moved == [false, false, false, false, false, false, true])
    }

    /// Few groups for each node, so that one group's noise matters.
    @Test(arguments: 1...20 as ClosedRange<UInt64>) func noiseMovesNothingBack(seed: UInt64) {
        var model = Self.skewed(nodes: 9, empty: 3, groups: 24, seed: seed)
        model.settle(quietPolls: 300, votersMin: 3)
        #expect(model.cluster.moves > 0 && model.harmful == 0)
    }

    /// 100 nodes and 10,000 groups if `SPINE_TEST_LARGE` is set, as by `Cluster/run test --full`.
    @Test func aLargeClusterConvergesWithoutOscillating() {
        let nodes = ProcessInfo.processInfo.environment["SPINE_TEST_LARGE"] == nil ? 20 : 100
        var model = Self.skewed(nodes: nodes, empty: nodes / 10, groups: 100 * nodes, seed: 1)
        // The planner has converged when it finds nothing to do for 60 polls, or five minutes, in a row.
        model.settle(quietPolls: 60, votersMin: 3)
        func shares(_ values: [Double]) -> [Double] {
            let mean = values.reduce(0, +) / Double(nodes)
            return values.map { $0 / mean }.sorted()
        }
        let (sizes, loads) = (shares(model.sizes), shares(model.loads))
        print(
            "\(nodes) nodes: \(model.cluster.moves) moves, \(model.transfers) transfers, sizes",
            "\(sizes[0]) to \(sizes[nodes - 1]), loads \(loads[0]) to \(loads[nodes - 1]) of the mean"
        )
        #expect(sizes.allSatisfy { 0.8...1.2 ~= $0 } && loads.allSatisfy { 0.6...1.3 ~= $0 })
        #expect(model.cluster.placements.allSatisfy { model.cluster.zones(of: $0) == 3 })
        #expect(model.harmful == 0)
        // Balancing by number would move 30 replicas for each node.
        #expect(model.cluster.moves < 10 * nodes && model.transfers < 10 * nodes)
    }

    /// Sizes and rates have Pareto distributions, and the last nodes are empty.
    private static func skewed(nodes: Int, empty: Int, groups: Int, seed: UInt64)
        -> PlacementLoadModel
    {
        var model = PlacementLoadModel(nodes: nodes, seed: seed)
        var generator = SeededGenerator(seed: seed)
        func pareto() -> Double { 1 / Double.random(in: 0.005...1, using: &generator) }
        let rows = UInt64(nodes - empty) / 3
        for _ in 0..<groups {
            let holders = (1...3 as ClosedRange<UInt64>).map {
                $0 + 3 * .random(in: 0..<rows, using: &generator)
            }
            let (size, rate) = (100 * pareto(), 10 * pareto())
            model.create(mebibytes: size, rate: rate, on: holders.shuffled(using: &generator))
        }
        model.noise = 0.05
        return model
    }
}
