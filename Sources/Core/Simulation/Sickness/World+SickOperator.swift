import MultiRaft
import Primitives

// The operator of a `SickRun` asks for anything. The production checks decide, from the planner's stale view.
extension World {
    /// The leader of group 0.
    func plannerNode() -> (node: Node, records: PlacementSnapshot)? {
        guard let node = leader(of: specs.count - 1)?.node, !node.isHung,
            let records = placements(at: node)
        else { return nil }
        return (node, records)
    }

    func actBesideSickMembers() {
        guard let (node, records) = plannerNode() else { return }
        let member = deedChance.pick(nodes)
        switch deedChance.below(8) {
        case 0, 1:
            guard placing?.marks[member.id] != .drained else {
                placing?.marks[member.id] = nil
                return
            }
            request(.drained, for: member.id, at: node, records)
        case 2 where member.number >= founders: request(.leaving, for: member.id, at: node, records)
        default:
            var placement = deedChance.pick(records.placements)
            placement.replicasWanted = deedChance.pick(Placement.replicaCounts)
            let safety = planner(at: node, records).safety(of: placement)
            guard safety.shortfall(shrinkingTo: placement.replicasWanted) == nil else { return }
            injected(.membership)
            write(placement, over: records, at: node)
        }
    }

    private func request(
        _ mark: Placing.Mark, for member: NodeID, at node: Node, _ records: PlacementSnapshot
    ) {
        var seen = observation(at: node, records)
        let before = seen.membership
        var health = MembershipHealth(
            started: Set(seen.zones.keys), alive: Set(seen.health.nodes.keys), zones: seen.zones)
        (health.caughtUp, health.sick) = (seen.health.healthy, seen.health.sick)
        do throws(MembershipRefusal) {
            seen.membership = try before.granting(
                mark == .drained ? .maintenance(.drain([member])) : .remove(member), health)
            try seen.membership.checkOnlyReplicas(
                since: before, placements: seen.placements,
                running: seen.health.members(where: \.mayVote))
        } catch {
            return trace.note(now, "node \(member) may not be \(mark): \(error)")
        }
        if mark == .drained,
            node.monitor.healing.planner(seen).drainedReplicas().contains(where: \.blocksDrain)
        {
            return
        }
        trace.note(now, "node \(member) is \(mark)")
        placing?.marks[member] = mark
    }
}
