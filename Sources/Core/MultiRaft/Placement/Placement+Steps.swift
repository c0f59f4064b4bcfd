import Consensus
import Primitives

/// What the leader of a placed group does next. Each step may be done twice, late or not at all.
package enum PlacementStep: Hashable, Sendable {
    case order(GroupOrder)
    /// Written by compare-and-swap, once the leader has confirmed that it still leads.
    case record(Placement)
}

extension Placement {
    /// The steps that bring the group's configuration to this placement, and the placement up to date with it.
    ///
    /// The record must be read after the view was taken, or an older one would bring back a replica that has left.
    ///
    /// - Parameters:
    ///   - isOverridden: whether group 0's zone rule is.
    ///   - exchanges: whether voters come and go in one joint change, which needs cluster level 3.
    package func nextSteps(
        seeing view: GroupView, in cluster: Membership, zones: [NodeID: ZoneID], isOverridden: Bool,
        exchanges: Bool = true
    ) -> [PlacementStep] {
        guard !isDeleted else { return [] }
        let configuration = view.configuration
        let own = membership(in: cluster)
        func order(_ change: GroupOrder.Change) -> PlacementStep {
            .order(GroupOrder(group: group, basis: view.index, change: change))
        }
        let lack = own.arrangement(
            of: configuration, isSettled: view.isSettled, zones, isOverridden: isOverridden)
        var steps = lack.map { [order($0)] } ?? []
        guard view.isSettled else { return steps }
        if let record = acknowledging(configuration) { return steps + [.record(record)] }

        let staying = replicas.filter { $0.state == .joining || $0.state == .serving }
        func member(_ replica: Replica) -> Member {
            own.placed(Member(replica.id, node: replica.node), zones)
        }
        func isUnwanted(_ id: ReplicaID) -> Bool { !staying.contains { $0.id == id } }
        let seating =
            staying.filter { configuration.member($0.id) == nil }.map {
                MemberChange.setLearner(member($0))
            }
            + configuration.learners.filter(isUnwanted).map(MemberChange.remove)
        guard seating.isEmpty else { return steps + [order(.seat(seating))] }
        guard !own.awaitsRule(configuration, lacking: lack, zones) else { return steps }
        // The leader takes the first order that it can carry out, which makes the others void.
        let learners = staying.filter { configuration.learners.contains($0.id) }
        let unwanted = configuration.voters.incoming.filter(isUnwanted)
        steps += learners.map { learner in
            let candidates = exchanges ? [learner.replaces].compactMap(\.self) + unwanted : []
            return order(configuration.promoting(member(learner), inPlaceOf: candidates))
        }
        // The planner has given up a move that the group had made already. The old replica takes its vote back.
        if learners.contains(where: { $0.state == .serving }) { return steps }
        // One at a time, five voters would pass through four on their way to three.
        let rest = configuration.voters(without: unwanted)
        if exchanges, unwanted.count > 1, rest.count > 2, configuration.zoneRule.isMet(by: rest) {
            let demoted = unwanted.compactMap(configuration.member)
            return steps + [order(.exchange(promoting: [], demoting: demoted))]
        }
        return steps + unwanted.map { order(.remove($0)) }
    }

    /// The record once the replicas that the group has promoted serve, and those that it has removed are retired; nil
    /// if it says so already.
    private func acknowledging(_ configuration: Configuration) -> Placement? {
        var next = self
        for replica in replicas {
            if replica.state == .joining, configuration.voters.incoming.contains(replica.id) {
                next.set(.serving, of: replica.id)
                if let old = replicas.first(where: { $0.id == replica.replaces }),
                    old.state == .serving
                {
                    next.set(.leaving, of: old.id)
                }
            } else if replica.state == .leaving, configuration.member(replica.id) == nil {
                next.set(.retired, of: replica.id)
            }
        }
        return next == self ? nil : next
    }

    /// The group as a cluster of its own, to which the rules for zones and drains apply.
    private func membership(in cluster: Membership) -> Membership {
        let members = replicas.filter { $0.state != .retired }.map { replica in
            var member = ClusterMember(
                replica.node, role: replica.state == .leaving ? .leaving : .voter, addresses: [])
            member.isDrained = cluster.member(replica.node)?.isDrained ?? false
            return member
        }
        return Membership(members: members, zonePolicy: cluster.zonePolicy)
    }
}

extension Membership {
    /// Refuses a change that removes the member with a keyspace's only replica, unless the replica can move.
    package func checkOnlyReplicas(
        since before: Membership, placements: [Placement], running: Set<NodeID>
    )
        throws(MembershipRefusal)
    {
        let hasTarget = staying.contains {
            ($0.role == .voter || $0.isStorage) && !$0.isDrained && running.contains($0.node)
        }
        for old in before.staying
        where member(old.node)?.role == .leaving && !(hasTarget && running.contains(old.node)) {
            if let stranded = placements.first(where: { $0.nodes(.serving) == [old.node] }) {
                throw .maintenance(.onlyReplica(keyspace: stranded.name))
            }
        }
    }

    /// As `nextSteps`, but a member that is leaving stays in the built-in groups while its replicas of other keyspaces
    /// move away: it needs group 0 to take part in that.
    ///
    /// - Parameter reachable: a member that is not only stays if some keyspace has no running majority without it.
    package func nextSteps(
        seeing views: [GroupView], zones: [NodeID: ZoneID], isOverridden: Bool,
        placements: [Placement],
        reachable: Set<NodeID>, exchanges: Bool = true
    ) -> [MembershipStep] {
        let waiting = members.filter { member in
            member.role == .leaving
                && placements.contains { placement in
                    let voters = placement.nodes(.serving, .leaving)
                    return voters.contains(member.node)
                        && (reachable.contains(member.node)
                            || voters.count(where: reachable.contains) <= voters.count / 2)
                }
        }.map(\.node)
        var held = self
        for node in waiting { held.modify(node) { $0.role = .learner } }
        return held.nextSteps(
            seeing: views, zones: zones, isOverridden: isOverridden, exchanges: exchanges
        ).map { step in
            guard case .record(var record) = step else { return step }
            for node in waiting { record.modify(node) { $0.role = .leaving } }
            return .record(record)
        }
    }
}
