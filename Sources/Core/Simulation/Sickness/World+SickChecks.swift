import Consensus
import MultiRaft
import Primitives

// These checks use the true ailments and Raft's configurations, and none of the production code's conclusions.
extension World {
    private func node(_ id: NodeID) -> Node { nodes[Int(id.rawValue) - 1] }

    private func hasMajority(_ configuration: Configuration, of counts: (Node) -> Bool) -> Bool {
        [configuration.voters.incoming, configuration.voters.outgoing].allSatisfy { voters in
            voters.isEmpty
                || voters.compactMap(configuration.member).count { counts(node($0.node)) } > voters
                    .count / 2
        }
    }

    /// Whether these nodes meet the majorities and zone rules of every configuration that may be in force.
    func canCommit(_ group: Int, with counts: (Node) -> Bool = { $0.ailment == nil }) -> Bool {
        let committed = checks.groups[group].zoneRules.last?.index ?? .zero
        let configurations = nodes.flatMap(\.seats).filter { $0.group == group }.compactMap {
            $0.last?.configuration
        }
        .filter { $0.index >= committed }.map(\.configuration)
        return !configurations.isEmpty && configurations.allSatisfy { canCommit($0, with: counts) }
    }

    private func canCommit(_ configuration: Configuration, with counts: (Node) -> Bool) -> Bool {
        let voters = configuration.members.filter { configuration.voters.contains($0.replica) }
        let zones = Set(voters.map { node($0.node) }.filter(counts).map(\.zone))
        return hasMajority(configuration, of: counts)
            && zones.count >= configuration.zoneRule.zonesNeeded
    }

    /// Carries out an order, which must not cost its group a healthy majority. The leader cannot know of a node that
    /// fails after the order was planned, nor of one that stores entries and has not reported its sickness yet.
    func carryOutChecked(_ order: GroupOrder, at leader: Node) {
        guard let place = leader.place(of: order.group, specs) else { return }
        let (seat, plannedAt) = (leader.seats[place], placing?.plannedAt[order] ?? now)
        let before = seat.configuration
        placing?.plannedAt[order] = plannedAt
        if options.sabotage == .unconfirmedRemovals, case .remove(let voter) = order.change {
            change(leader, seat, .change([.remove(voter)], leave: .automatic))
        } else {
            carryOut(order, at: leader)
        }
        let reported = leader.monitor.sick
        func mayBeHealthy(_ node: Node) -> Bool {
            guard let ailment = node.ailment else { return true }
            return ailment.kind.storesEntries
                ? reported[node.id] == nil : ailment.since >= plannedAt
        }
        // A majority in too few zones already needs a sick member, so another one is no loss.
        guard canCommit(before, with: { $0.ailment == nil && reported[$0.id] == nil }),
            !hasMajority(seat.configuration, of: mayBeHealthy)
        else { return }
        failBesideSickMembers(seat.group, "loses its healthy majority by \(order.change)")
    }

    /// The first repair that is possible and not done.
    func healingLack() -> (group: Int, lack: String)? {
        guard let (_, records) = plannerNode() else { return (specs.count - 1, "has no leader") }
        for group in specs.indices {
            if canCommit(group) {
                guard let leader = leader(of: group)?.node else { return (group, "has no leader") }
                if leader.ailment != nil { return (group, "is led by sick node \(leader.id)") }
            }
            guard let placement = records.placement(of: specs[group].id),
                canCommit(group, with: { $0.ailment == nil || isFullAndCurrent($0, in: group) }),
                let lack = repairLack(of: placement)
            else { continue }
            return (group, lack)
        }
        return nil
    }

    /// Such a replica can commit the configuration changes that move it away.
    private func isFullAndCurrent(_ node: Node, in group: Int) -> Bool {
        guard node.ailment?.kind == .full, let place = node.place(of: specs[group].id, specs) else {
            return false
        }
        return node.seats[place].ledger.lastIndex.rawValue >= checks.groups[group].committed.count
    }

    private func repairLack(of placement: Placement) -> String? {
        guard placement.nodes(.joining).isEmpty else { return "a copy does not end" }
        let (serving, marks) = (placement.nodes(.serving).map(node), placing?.marks ?? [:])
        let targets = nodes.filter {
            $0.ailment == nil && marks[$0.id] == nil
                && !placement.nodes(.serving, .leaving).contains($0.id)
        }
        if serving.count < placement.replicasWanted, !targets.isEmpty { return "lacks a replica" }
        if serving.allSatisfy({ $0.ailment == nil }),
            serving.count > placement.replicasWanted || !placement.nodes(.leaving).isEmpty
        {
            return "keeps a surplus replica"
        }
        for old in serving {
            let hasTargetInZone = targets.contains { $0.zone == old.zone }
            let mustMove =
                switch marks[old.id] {
                case nil: old.ailment != nil && hasTargetInZone
                case .leaving: !targets.isEmpty
                // A drained member may be stopped on purpose, and its replicas wait for the group's other repairs.
                case .drained:
                    hasTargetInZone && old.ailment?.kind != .lost && placement.isSettled
                        && serving.allSatisfy { $0 === old || $0.ailment == nil }
                }
            if mustMove { return "keeps its replica on node \(old.id)" }
        }
        return nil
    }

    func failBesideSickMembers(_ group: Int, _ what: String) {
        let id = specs[group].id
        let members = nodes.map { node in
            "\(node.id) " + (node.ailment.map { "\($0.kind)" } ?? "well")
                + (placing?.marks[node.id].map { " \($0)" } ?? "")
        }
        let newest = nodes.compactMap(placements(at:)).max { $0.revision < $1.revision }
        fail(
            "group \(id) \(what); nodes \(members.joined(separator: ", ")); "
                + "\(newest?.placement(of: id)?.shown ?? "built in"); \(standing(of: group))")
    }
}
