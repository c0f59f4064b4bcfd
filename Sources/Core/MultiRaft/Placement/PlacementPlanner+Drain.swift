import Primitives

/// A serving replica on a drained node, and whether the planner can move it.
package struct DrainedReplica: Hashable, Sendable {
    package enum Obstacle: Sendable {
        /// Every available node has a replica of the keyspace already, or lacks the free space.
        case noTarget
        /// The keyspace would be spread less evenly over the zones.
        case zoneLoss
        /// Another replica of the keyspace is not healthy.
        case degraded
    }

    package var keyspace: String
    package var node: NodeID
    /// nil if it is moving, or will move.
    package var obstacle: Obstacle?
    /// The keyspace cannot lose the drained nodes.
    package var isNeededForMajority: Bool

    /// A drain says that its members can be stopped, so no keyspace may depend on a replica that has to stay there.
    package var blocksDrain: Bool { isNeededForMajority && obstacle != nil }
}

extension PlacementPlanner {
    /// What `relocated` will do with each replica on a drained node, if nothing else changes.
    package consuming func drainedReplicas() -> [DrainedReplica] {
        let drained = Set(hosts.filter { $0.node.condition == .drained }.map(\.node.id))
        var found: [DrainedReplica] = []
        for index in placements.indices {
            let original = placements[index]
            let serving = original.replicas.filter { $0.state == .serving }
            for old in serving where condition(of: old.node) == .drained {
                let isMoving = original.replicas.contains { $0.replaces == old.id }
                let obstacle =
                    isDegraded(original)
                    ? .degraded : isMoving ? nil : suppose(moving: old, of: index)
                found.append(
                    DrainedReplica(
                        keyspace: original.name, node: old.node, obstacle: obstacle,
                        isNeededForMajority: health(of: old.node, in: original.group).mayVote
                            && safety(of: original).needs(drained)))
            }
        }
        return found
    }

    /// Takes the move for done, so that the next replica of the keyspace needs another target.
    private mutating func suppose(moving old: Placement.Replica, of index: Int) -> DrainedReplica
        .Obstacle?
    {
        var next = placements[index]
        guard let target = target(for: index, replacing: old) else { return .noTarget }
        guard zoneGain(of: next, moving: old, to: target) >= 0 else { return .zoneLoss }
        next.replicas.removeAll { $0.id == old.id }
        next.replicas.append(.init(old.id, on: hosts[target].node.id, .serving))
        change(index, to: next)
        return nil
    }
}
