import Consensus
import MultiRaft
import Primitives
import Testing

/// Placements, and groups that carry out their leaders' orders. Each round lets a random half of the parties act.
struct PlacementModel {
    private struct Group {
        var voters: [ReplicaID]
        var learners: [ReplicaID] = []
        var members: [Member]
        var index: UInt64 = 1
    }

    var nodes: [PlacementPlanner.Node] = []
    var placements: [Placement] = []
    /// Replicas that have begun to join.
    private(set) var moves = 0
    /// The moves that the last round began, with the offsets of their placements.
    private(set) var begun: [(index: Int, from: NodeID, to: NodeID)] = []
    private var groups: [GroupID: Group] = [:]
    private var revision: UInt64 = 1
    private var generator: SeededGenerator

    init(nodes count: Int, zones: Int = 3, seed: UInt64 = 1) {
        generator = SeededGenerator(seed: seed)
        addNodes(count, zones: zones)
    }

    mutating func addNodes(_ count: Int, zones: Int = 3) {
        let first = Int(nodes.last?.id.rawValue ?? 0)
        nodes += (first..<first + count).map {
            PlacementPlanner.Node(
                NodeID(UInt64($0 + 1)), zone: ZoneID(UInt64($0 % zones + 1)), .available)
        }
    }

    mutating func create(_ count: Int, replicas: Int = 3, on holders: [NodeID]? = nil) {
        for _ in 0..<count {
            let group = GroupID(GroupID.firstPlaced + UInt32(placements.count))
            let chosen =
                holders
                ?? PlacementPlanner(nodes: nodes, placements: placements).nodes(forNew: replicas)
            revision += 1
            let placement = Placement(
                name: "k\(placements.count)", group: group, on: chosen, wanted: replicas,
                revision: revision)
            placements.append(placement)
            groups[group] = Group(
                voters: placement.founders.map(\.replica), members: placement.founders)
        }
    }

    func count(on node: UInt64) -> Int { placements.count { $0.replica(on: NodeID(node)) != nil } }

    func zones(of placement: Placement) -> Int {
        Set(nodes.filter { placement.nodes(.serving).contains($0.id) }.map(\.zone)).count
    }

    /// Runs until nobody has anything to do.
    ///
    /// - Parameter votersMin: what every group must keep on the way.
    mutating func settle(votersMin: Int = 1) {
        for _ in 0..<20_000 where !round(votersMin: votersMin) { return }
        Issue.record("the placements do not settle")
    }

    /// Plans once, and gives each group that has something to do `turns` chances to do it.
    ///
    /// - Returns: whether there was something to do.
    mutating func round(votersMin: Int, usage: ClusterUsage? = nil, turns: Int = 1) -> Bool {
        var planner = PlacementPlanner(nodes: nodes, placements: placements, usage: usage)
        revision += 1
        let planned = planner.plan(revision: revision)
        begun = []
        for placement in planned {
            let index = Int(placement.group.rawValue - GroupID.firstPlaced)
            moves += max(0, placement.replicas.count - placements[index].replicas.count)
            placements[index] = placement
            if let new = placement.replicas.last,
                let old = placement.replicas.first(where: { $0.id == new.replaces })
            {
                begun.append((index, old.node, new.node))
            }
        }
        let changing = placements.indices.filter { index in
            placements[index].replicas.count != placements[index].replicasWanted
                || placements[index].replicas.contains { $0.state != .serving }
        }
        // Small replicas leave a drained node many at a time.
        let isDraining = usage != nil && nodes.contains { $0.condition == .drained }
        let joining = changing.map { placements[$0] }.filter {
            !isDraining || usage?.groups[$0.group]?.bytes ?? 0 > PlacementPlanner.weightMin
        }.flatMap { $0.nodes(.joining) }
        #expect(joining.count <= PlacementPlanner.joiningMax && Set(joining).count == joining.count)
        var isBusy = !planned.isEmpty
        for index in changing {
            for _ in 0..<turns { isBusy = advance(index, votersMin: votersMin) || isBusy }
        }
        return isBusy
    }

    /// - Returns: whether there was something to do.
    private mutating func advance(_ index: Int, votersMin: Int) -> Bool {
        let placement = placements[index]
        guard var group = groups[placement.group] else { return false }
        let configuration = Configuration(
            voters: JointConfiguration(incoming: group.voters.sorted()),
            learners: group.learners.sorted(),
            members: group.members.sorted { $0.replica < $1.replica })
        let view = GroupView(
            group: placement.group, configuration: configuration, index: LogIndex(group.index),
            isCommitted: true)
        let steps = placement.nextSteps(
            seeing: view, in: Membership(members: []), zones: [:], isOverridden: false)
        let erased = placement.replicas.filter { replica in
            replica.state == .retired && nodes.contains { $0.id == replica.node }
        }
        guard Bool.random(using: &generator) else { return !steps.isEmpty || !erased.isEmpty }
        for replica in erased {
            #expect(
                configuration.member(replica.id) == nil,
                "a replica is erased while it is in the group")
            placements[index].replicas.removeAll { $0.id == replica.id }
        }
        switch steps.first {
        case nil: break
        // The write fails if the record has changed.
        case .record(let next): if erased.isEmpty { placements[index] = next }
        case .order(let order):
            Self.apply(order.change, to: &group)
            #expect(group.voters.count >= votersMin)
            #expect(group.voters.count != 4, "half of four voters may be in one zone")
            groups[placement.group] = group
        }
        return !steps.isEmpty || !erased.isEmpty
    }

    private static func apply(_ change: GroupOrder.Change, to group: inout Group) {
        func remove(_ replica: ReplicaID) {
            group.voters.removeAll { $0 == replica }
            group.learners.removeAll { $0 == replica }
            group.members.removeAll { $0.replica == replica }
        }
        group.index += 1
        switch change {
        case .seat(let changes):
            for case .setLearner(let member) in changes {
                group.learners.append(member.replica)
                group.members.append(member)
            }
            for case .remove(let replica) in changes { remove(replica) }
        case .promote(let member):
            group.learners.removeAll { $0 == member.replica }
            group.voters.append(member.replica)
        case .remove(let replica): remove(replica)
        case .exchange(let promoted, let demoted):
            let (up, down) = (promoted.map(\.replica), demoted.map(\.replica))
            group.voters = group.voters.filter { !down.contains($0) } + up
            group.learners = group.learners.filter { !up.contains($0) } + down
        case .arrange: Issue.record("nothing is to be arranged without zones")
        }
    }
}
