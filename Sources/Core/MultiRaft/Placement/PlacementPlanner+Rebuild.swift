import Primitives

// Autopilot's moves off a lost node (docs/decisions/0037-self-healing.md). The lost replica keeps its vote until the new
// one has caught up, so the group is never worse off, and the node may return at any step.
extension PlacementPlanner {
    /// The start of a move off a lost node, within its zone. nil without a running majority or a target.
    func rebuilding(_ index: Int, _ revision: UInt64) -> Placement? {
        let placement = placements[index]
        let serving = placement.replicas.filter { $0.state == .serving }
        guard placement.nodes(.leaving).isEmpty,
            serving.count(where: { canVote($0, in: placement) }) > serving.count / 2
        else { return nil }
        for old in serving where isLost(old) {
            guard let host = offset(of: old.node),
                let target = target(for: index, replacing: old, in: hosts[host].node.zone),
                let next = adding(target, to: placement, replacing: old, revision)
            else { continue }
            return next
        }
        return nil
    }

    /// The move off a lost node that is in flight.
    package func rebuild(in placement: Placement) -> (from: NodeID, to: NodeID)? {
        guard let new = placement.replicas.first(where: { $0.state == .joining }),
            let old = placement.replicas.first(where: { $0.id == new.replaces }), isLost(old)
        else { return nil }
        return (old.node, new.node)
    }

    /// A rebuild whose group has lost its majority cannot end, and the throttle would make other groups wait for it.
    func isStalledRebuild(_ joining: Placement.Replica, of placement: Placement) -> Bool {
        let serving = placement.replicas.filter { $0.state == .serving }
        return rebuild(in: placement)?.to == joining.node
            && serving.count(where: { !isLongSilent($0) }) <= serving.count / 2
    }

    func isLost(_ replica: Placement.Replica) -> Bool { condition(of: replica.node) == .lost }

    func isLongSilent(_ replica: Placement.Replica) -> Bool {
        condition(of: replica.node) == .down || isLost(replica)
    }

    func canVote(_ replica: Placement.Replica, in placement: Placement) -> Bool {
        guard let host = offset(of: replica.node) else { return false }
        let node = hosts[host].node
        return (node.condition == .available || node.condition == .drained)
            && !node.quarantined.contains(placement.group)
    }
}
