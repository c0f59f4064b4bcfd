import Consensus
import MultiRaft
import Primitives

// What moves promise (docs/operations/capacity.md).
extension World {
    /// A move adds before it removes, and keeps the zones. Called for each entry when it is first committed.
    func checkPlaced(_ entry: Checks.EntryName, of group: Int) {
        guard specs[group].id.isPlaced, placing?.hasSickMembers == false,
            let configuration = checks.groups[group].configurations[entry]
        else { return }
        checkSurvivesZoneLoss(configuration, at: entry.index, of: group)
        guard placing?.removesMembers == false else { return }
        let voters = configuration.voters.incoming.compactMap { configuration.member($0)?.node }
        let zones = Set(voters.map { nodes[Int($0.rawValue) - 1].zone }).count
        guard voters.count < Placing.founders || zones < Placing.founders else { return }
        fail(
            "group \(specs[group].id): a move leaves \(voters.count) voters in \(zones) zones at "
                + "\(entry.index)")
    }

    /// Voters in all three zones keep a majority, and meet the zone rule, without any one zone. Only the removal of a
    /// member leaves a group in fewer zones, and the start or the goal of such a move survives no loss either.
    private func checkSurvivesZoneLoss(
        _ configuration: Configuration, at index: LogIndex, of group: Int
    ) {
        for voters in [configuration.voters.incoming, configuration.voters.outgoing] {
            let zones = voters.compactMap(configuration.member).map {
                nodes[Int($0.node.rawValue) - 1].zone
            }
            guard Set(zones).count == Placing.founders else { continue }
            for lost in zones {
                let left = zones.filter { $0 != lost }
                guard
                    left.count <= zones.count / 2
                        || Set(left).count < configuration.zoneRule.zonesNeeded
                else { continue }
                return fail(
                    "group \(specs[group].id): a move leaves \(left.count) of \(zones.count) voters "
                        + "if zone \(lost) is lost at \(index)")
            }
        }
    }

    /// A replica is erased only after its removal has been committed.
    func checkErasing(_ seat: Seat) {
        let facts = checks.groups[seat.group]
        let committed = facts.committed.enumerated().reversed().lazy.compactMap { offset, term in
            facts.configurations[Checks.EntryName(index: LogIndex(UInt64(offset) + 1), term: term)]
        }
        guard (committed.first ?? seat.addressBook).member(seat.replica) != nil else { return }
        fail("group \(spec(seat).id): a move erases replica \(seat.replica), which is a member")
    }

    /// What is left to do; nil once every group is where its placement says, and the planner is content.
    func placementsLack() -> String? {
        guard placing != nil else { return nil }
        guard let node = leader(of: specs.count - 1)?.node, let records = placements(at: node)
        else {
            return "group 0 has no leader"
        }
        for placement in records.placements {
            guard placement.isSettled, placement.nodes(.retired).isEmpty else {
                return "group \(placement.group) has the replicas \(placement.replicas)"
            }
            guard let group = specs.firstIndex(where: { $0.id == placement.group }),
                let view = leader(of: group)?.node.core?.view(of: placement.group), view.isSettled,
                view.configuration.voters.incoming == placement.replicas.map(\.id).sorted(),
                nextSteps(of: placement, seeing: view, at: node).isEmpty
            else { return "group \(placement.group) does not follow its placement" }
            if let marked = placement.replicas.map(\.node).first(where: {
                placing?.marks[$0] != nil
            }) {
                return "node \(marked) still has a replica of group \(placement.group)"
            }
        }
        var planner = planner(at: node, records)
        let isContent =
            planner.planLeaders(preferring: placing?.preferred ?? .unknown).isEmpty
            && planner.plan(revision: records.revision).isEmpty
        return isContent ? nil : "the planner has moves to make"
    }
}
