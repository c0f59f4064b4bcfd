import Consensus
import Primitives

/// Decides which nodes hold the replicas of created keyspaces (docs/operations/keyspaces.md). It keeps no state: every
/// move is in the placements, so any leader of group 0 can continue.
///
/// A voluntary move either adds a zone to its keyspace, or keeps the zones and goes to a node with at least two
/// replicas fewer, or empties a drained node. Each of these makes progress that no other undoes, so the planner ends.
package struct PlacementPlanner: Sendable {
    package struct Node: Hashable, Sendable {
        package enum Condition: Sendable {
            /// May get replicas.
            case available
            /// Keeps its replicas, and gets none: it has been silent for a moment, or is a standby or a learner.
            case idle
            /// Silent for long. A replica that is joining there is given up.
            case down
            /// Gives up its replicas where another node can take them without the loss of a zone.
            case drained
            /// Being removed from the cluster.
            case leaving
        }

        package var id: NodeID
        package var zone: ZoneID
        package var condition: Condition

        package init(_ id: NodeID, zone: ZoneID, _ condition: Condition) {
            self.id = id
            self.zone = zone
            self.condition = condition
        }
    }

    /// Replicas that may be joining at once. Each takes a snapshot's worth of disk and network.
    package static let joiningMax = 4
    /// The same for one node.
    static let joiningPerNodeMax = 1

    private let nodes: [NodeID: Node]
    private let available: [Node]
    private var placements: [Placement]
    /// The replicas that each node has once the moves in flight have ended.
    private var counts: [NodeID: Int] = [:]
    private var joining: [NodeID: Int] = [:]

    /// - Parameter nodes: the members. A replica on any other node is lost.
    package init(nodes: [Node], placements: [Placement]) {
        self.nodes = Dictionary(uniqueKeysWithValues: nodes.map { ($0.id, $0) })
        available = nodes.filter { $0.condition == .available }.sorted { $0.id < $1.id }
        self.placements = placements
        for placement in placements { count(placement, by: 1) }
    }

    /// The nodes for a new keyspace: in as many zones as possible, and otherwise those with the fewest replicas.
    ///
    /// - Returns: fewer than `count` if fewer nodes are available.
    package func nodes(forNew count: Int) -> [NodeID] {
        var chosen: [NodeID] = []
        while chosen.count < count, let next = best(beside: chosen, excluding: chosen) {
            chosen.append(next.id)
        }
        return chosen
    }

    /// The placements to write, with at most one change each. Repairs come before voluntary moves.
    ///
    /// - Parameter revision: of group 0, at which the placements were read.
    package mutating func plan(revision: UInt64) -> [Placement] {
        var changed: [Int] = []
        var isChanged = [Bool](repeating: false, count: placements.count)
        for isRepair in [true, false] {
            for index in placements.indices where !isChanged[index] {
                let old = placements[index]
                guard let new = isRepair ? repaired(old, revision) : improved(old, revision) else {
                    continue
                }
                count(old, by: -1)
                count(new, by: 1)
                (placements[index], isChanged[index]) = (new, true)
                changed.append(index)
            }
        }
        return changed.map { placements[$0] }
    }

    private func repaired(_ placement: Placement, _ revision: UInt64) -> Placement? {
        var next = placement
        // No node is left to erase these.
        next.replicas.removeAll { $0.state == .retired && nodes[$0.node] == nil }
        for replica in placement.replicas where replica.state == .joining {
            if [.down, .leaving, nil].contains(nodes[replica.node]?.condition) {
                next.set(.leaving, of: replica.id)
            }
        }
        guard next == placement else { return next }
        guard !placement.isDeleted, placement.nodes(.joining).isEmpty else { return nil }

        let serving = placement.replicas.filter { $0.state == .serving }
        guard
            let old = serving.first(where: { [.leaving, nil].contains(nodes[$0.node]?.condition) })
        else {
            if serving.count > placement.replicasWanted { return shrunk(placement) }
            guard serving.count < placement.replicasWanted, let node = target(for: placement) else {
                return nil
            }
            return adding(node, to: placement, revision)
        }
        if nodes[old.node] != nil, let node = target(for: placement, replacing: old) {
            return adding(node, to: placement, replacing: old, revision)
        }
        // As in the built-in groups, a member can be removed without a successor. The last replica stays.
        guard serving.count > 1 else { return nil }
        next.set(.leaving, of: old.id)
        return next
    }

    /// An offline restore starts a keyspace on every founding member.
    private func shrunk(_ placement: Placement) -> Placement? {
        let holders = placement.nodes(.serving)
        func worth(_ replica: Placement.Replica) -> (Int, Int, Int) {
            (
                nodes[replica.node]?.condition == .available ? 1 : 0,
                -zoneCount(holders.filter { $0 != replica.node }), -(counts[replica.node] ?? 0)
            )
        }
        guard placement.nodes(.leaving).isEmpty,
            let spare = placement.replicas.filter({ $0.state == .serving }).min(by: {
                worth($0) < worth($1)
            })
        else { return nil }
        var next = placement
        next.set(.leaving, of: spare.id)
        return next
    }

    private func improved(_ placement: Placement, _ revision: UInt64) -> Placement? {
        guard hasCapacity, !placement.isDeleted, placement.isSettled else { return nil }
        let holders = placement.nodes(.serving)
        // A move needs the group's quorum at every step, so it waits while a replica is silent.
        guard holders.allSatisfy({ [.available, .drained].contains(nodes[$0]?.condition) }) else {
            return nil
        }
        let serving = placement.replicas.filter { $0.state == .serving }
        for old in serving.sorted(by: {
            (counts[$1.node] ?? 0, $0.node) < (counts[$0.node] ?? 0, $1.node)
        }) {
            guard let node = target(for: placement, replacing: old) else { continue }
            let gain = zoneCount(holders.filter { $0 != old.node } + [node.id]) - zoneCount(holders)
            let isWanted =
                nodes[old.node]?.condition == .drained
                || (counts[old.node] ?? 0) - (counts[node.id] ?? 0) >= 2
            if gain > 0 || gain == 0 && isWanted,
                let next = adding(node, to: placement, replacing: old, revision)
            {
                return next
            }
        }
        return nil
    }

    private var hasCapacity: Bool { joining.values.reduce(0, +) < Self.joiningMax }

    /// nil if the throttle makes the move wait.
    private func adding(
        _ node: Node, to placement: Placement, replacing old: Placement.Replica? = nil,
        _ revision: UInt64
    )
        -> Placement?
    {
        guard hasCapacity, joining[node.id] ?? 0 < Self.joiningPerNodeMax else { return nil }
        var next = placement
        next.replicas.append(
            .init(Placement.replicaID(revision), on: node.id, .joining, replaces: old?.id))
        return next
    }

    private func target(for placement: Placement, replacing old: Placement.Replica? = nil) -> Node?
    {
        best(
            beside: placement.nodes(.serving).filter { $0 != old?.node },
            excluding: placement.replicas.map(\.node))
    }

    private func best(beside holders: [NodeID], excluding taken: [NodeID]) -> Node? {
        let zones = holders.compactMap { nodes[$0]?.zone }
        func cost(_ node: Node) -> (Int, Int) {
            (zones.count { $0 == node.zone }, counts[node.id] ?? 0)
        }
        return available.lazy.filter { !taken.contains($0.id) }.min { cost($0) < cost($1) }
    }

    private func zoneCount(_ holders: [NodeID]) -> Int {
        Set(holders.compactMap { nodes[$0]?.zone }).count
    }

    private mutating func count(_ placement: Placement, by amount: Int) {
        for replica in placement.replicas {
            if replica.state == .joining { joining[replica.node, default: 0] += amount }
            let isReplaced = placement.replicas.contains { $0.replaces == replica.id }
            if replica.state == .joining || replica.state == .serving && !isReplaced {
                counts[replica.node, default: 0] += amount
            }
        }
    }
}
