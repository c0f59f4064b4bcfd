import Primitives

/// A serving replica on a drained node, and whether the planner can move it.
package struct DrainedReplica: Hashable, Sendable {
    package enum Obstacle: Sendable {
        /// Every available node has a replica of the keyspace already, or lacks the free space.
        case noTarget
        /// The keyspace would be in fewer zones.
        case zoneLoss
        /// Another replica of the keyspace is not running.
        case degraded
    }

    package var keyspace: String
    package var node: NodeID
    /// nil if it is moving, or will move.
    package var obstacle: Obstacle?
    /// The keyspace has a majority now, and would have none with the drained nodes stopped.
    package var isNeededForMajority: Bool
}

extension PlacementPlanner {
    /// What `relocated` will do with each replica on a drained node, if nothing else changes.
    ///
    /// - Parameter isRunning: whether a node's replica of a group can vote now.
    package consuming func drainedReplicas(isRunning: (NodeID, GroupID) -> Bool) -> [DrainedReplica]
    {
        var found: [DrainedReplica] = []
        for index in placements.indices {
            let original = placements[index]
            let serving = original.replicas.filter { $0.state == .serving }
            let running = serving.filter { isRunning($0.node, original.group) }
            let staying = running.count { condition(of: $0.node) != .drained }
            for old in serving where condition(of: old.node) == .drained {
                let isMoving = original.replicas.contains { $0.replaces == old.id }
                let obstacle =
                    running.count < serving.count
                    ? .degraded : isMoving ? nil : suppose(moving: old, of: index)
                found.append(
                    DrainedReplica(
                        keyspace: original.name, node: old.node, obstacle: obstacle,
                        isNeededForMajority: running.contains(old)
                            && running.count > serving.count / 2
                            && staying <= serving.count / 2))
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
