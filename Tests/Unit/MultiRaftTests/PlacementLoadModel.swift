import Consensus
import MultiRaft
import Primitives
import Testing

/// A `PlacementModel` whose groups have sizes, loads and leaders, which the planner sees only through noisy polls.
struct PlacementLoadModel {
    struct Demand {
        var bytes: Double
        var rate: Double
        var leader: NodeID
        var term: UInt64 = 1
    }

    static let mebibyte = Double(1 << 20)

    var cluster: PlacementModel
    /// One for each placement.
    var demands: [Demand] = []
    var usage = ClusterUsage()
    var preferred = ZoneID.unknown
    /// The relative error of each size, at most. That of each rate is twice as large.
    var noise = 0.0
    /// Changes a member's measurement; nil makes it fail.
    var report: (MemberUsage) -> MemberUsage? = { $0 }
    private(set) var transfers = 0
    /// Moves and transfers that did not lower the sum of the squares of the true sizes or loads. Without any, the
    /// planner cannot return to an earlier state.
    private(set) var harmful = 0
    private var seconds = 0.0
    private var generator: SeededGenerator

    init(nodes: Int, zones: Int = 3, seed: UInt64 = 1) {
        cluster = PlacementModel(nodes: nodes, zones: zones, seed: seed)
        generator = SeededGenerator(seed: seed)
    }

    /// The first of the nodes leads.
    mutating func create(mebibytes: Double = 0, rate: Double = 0, on nodes: [UInt64]) {
        cluster.create(1, replicas: nodes.count, on: nodes.map(NodeID.init))
        demands.append(
            Demand(bytes: mebibytes * Self.mebibyte, rate: rate, leader: NodeID(nodes[0])))
    }

    /// By node, in MiB.
    var sizes: [Double] {
        var sizes = cluster.nodes.map { _ in 0.0 }
        for (placement, demand) in zip(cluster.placements, demands) {
            for replica in placement.replicas {
                sizes[Int(replica.node.rawValue) - 1] += demand.bytes / Self.mebibyte
            }
        }
        return sizes
    }

    /// By node: the requests per second of the groups that it leads.
    var loads: [Double] {
        var loads = cluster.nodes.map { _ in 0.0 }
        for demand in demands { loads[Int(demand.leader.rawValue) - 1] += demand.rate }
        return loads
    }

    /// Runs until `quietPolls` polls in a row have led to nothing. The default outlasts a leader's rest.
    mutating func settle(quietPolls: Int = 10, votersMin: Int = 1) {
        var quiet = 0
        for _ in 0..<2_000 {
            quiet = step(votersMin: votersMin) ? 0 : quiet + 1
            if quiet == quietPolls { return }
        }
        Issue.record("the planner does not stop")
    }

    /// One poll, and what the planner makes of it.
    ///
    /// - Returns: whether anything moved.
    mutating func step(votersMin: Int = 1) -> Bool {
        poll()
        let moves = PlacementPlanner(
            nodes: cluster.nodes, placements: cluster.placements, usage: usage
        ).planLeaders(preferring: preferred)
        #expect(moves.count <= PlacementPlanner.transfersMax)
        usage.noteOrdered(moves)
        var loads = loads
        for move in moves {
            let index = Int(move.group.rawValue - GroupID.firstPlaced)
            #expect(cluster.placements[index].nodes(.serving).contains(move.to))
            judge(demands[index].rate, from: move.from, to: move.to, &loads)
            elect(move.to, in: index)
        }
        transfers += moves.count
        var sizes = sizes
        let isBusy = cluster.round(votersMin: votersMin, usage: usage, turns: 40)
        for (index, from, to) in cluster.begun {
            judge(demands[index].bytes / Self.mebibyte, from: from, to: to, &sizes)
        }
        return isBusy || !moves.isEmpty
    }

    private mutating func judge(_ amount: Double, from: NodeID, to: NodeID, _ sums: inout [Double])
    {
        let (source, target) = (Int(from.rawValue) - 1, Int(to.rawValue) - 1)
        if sums[source] - sums[target] <= amount { harmful += 1 }
        sums[source] -= amount
        sums[target] += amount
    }

    mutating func elect(_ node: NodeID, in index: Int) {
        demands[index].leader = node
        demands[index].term += 1
    }

    /// Half of the error is common to all replicas of a member, because independent errors would cancel out.
    mutating func poll() {
        seconds += 5
        var members = cluster.nodes.map { MemberUsage($0.id) }
        let biases = members.map { _ in Double.random(in: -0.5...0.5, using: &generator) }
        for (index, placement) in cluster.placements.enumerated() {
            if placement.replica(on: demands[index].leader)?.state != .serving {
                elect(placement.nodes(.serving)[0], in: index)
            }
            let demand = demands[index]
            for replica in placement.replicas where replica.state == .serving {
                let member = Int(replica.node.rawValue) - 1
                let error = noise * (biases[member] + .random(in: -0.5...0.5, using: &generator))
                let leads = replica.node == demand.leader
                members[member].replicas.append(
                    MemberUsage.Replica(
                        placement.group, bytes: UInt64(demand.bytes * (1 + error)),
                        requestsPerSecond: leads ? demand.rate * (1 + 2 * error) : 0,
                        leaderTerm: leads ? Term(demand.term) : nil))
            }
        }
        usage.record(members.compactMap(report), placements: cluster.placements, at: seconds)
    }
}
