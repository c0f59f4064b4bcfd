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
    /// - Parameter isOverridden: whether group 0's zone rule is.
    package func nextSteps(
        seeing view: GroupView, in cluster: Membership, zones: [NodeID: ZoneID], isOverridden: Bool,
        health: ClusterHealth = ClusterHealth()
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
        if let record = reinstating(configuration, in: cluster, zones, health) {
            return steps + [.record(record)]
        }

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
            let candidates = [learner.replaces].compactMap(\.self) + unwanted
            return order(configuration.promoting(member(learner), inPlaceOf: candidates))
        }
        // The planner has given up a move that the group had made already. The old replica takes its vote back.
        if learners.contains(where: { $0.state == .serving }) { return steps }
        // One at a time, five voters would pass through four on their way to three.
        let rest = configuration.voters(without: unwanted)
        if unwanted.count > 1, rest.count > 2, configuration.zoneRule.isMet(by: rest) {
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
            } else if replica.state != .joining, configuration.member(replica.id) == nil {
                next.set(.retired, of: replica.id)
            }
        }
        // A late write has reinstated a replica that the group had removed meanwhile. The voters serve instead.
        if next.nodes(.serving).isEmpty {
            for voter in configuration.voters.incoming { next.set(.serving, of: voter) }
        }
        return next == self ? nil : next
    }

    /// The record once a healthy voter that was to leave has taken the place of a replica that has failed since.
    private func reinstating(
        _ configuration: Configuration, in cluster: Membership, _ zones: [NodeID: ZoneID],
        _ health: ClusterHealth
    ) -> Placement? {
        func votes(_ replica: Replica) -> Bool {
            configuration.voters.incoming.contains(replica.id)
        }
        func isHealthy(_ replica: Replica) -> Bool { health[replica.node][group] == .healthy }
        func zoneCount(_ placement: Placement) -> Int {
            VoterZones(placement.nodes(.serving).map { zones[$0] ?? .unknown }).count
        }
        // A member that is being removed keeps its replica only if no other could serve.
        let spare = replicas.filter {
            $0.state == .leaving && votes($0) && isHealthy($0)
                && (cluster.isStaying($0.node)
                    || !nodes(.serving).contains { health[$0][group].mayVote })
        }
        guard !spare.isEmpty else { return nil }
        let serving = replicas.filter { $0.state == .serving }
        // After a move that was given up, the choice is only between its two replicas.
        guard
            let failed = serving.first(where: { !votes($0) })
                ?? serving.first(where: { !isHealthy($0) }),
            !isHealthy(failed)
        else { return nil }
        let zonesMin = min(zoneCount(self), Int(cluster.zonePolicy.zonesMin ?? 0))
        return spare.map { replica in
            var next = self
            next.set(.leaving, of: failed.id)
            next.set(.serving, of: replica.id)
            return next
        }.filter { zoneCount($0) >= zonesMin }.max { zoneCount($0) < zoneCount($1) }
    }

    /// Of these of its replicas, of which only the running ones count.
    fileprivate static func safety(of nodes: [NodeID], running: Set<NodeID>) -> GroupSafety {
        GroupSafety(voters: nodes.map { .init($0, running.contains($0) ? .healthy : .unreachable) })
    }

    fileprivate func hasMajority(running: Set<NodeID>) -> Bool {
        [nodes(.serving), nodes(.serving, .leaving)].allSatisfy {
            Self.safety(of: $0, running: running).isAvailable
        }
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
    /// Refuses a change that removes a replica that a keyspace cannot do without, unless the replica can move.
    package func checkOnlyReplicas(
        since before: Membership, placements: [Placement], running: Set<NodeID>
    )
        throws(MembershipRefusal)
    {
        let holders = staying.filter {
            ($0.role == .voter || $0.isStorage) && !$0.isDrained && running.contains($0.node)
        }
        for old in before.staying.map(\.node) where member(old)?.role == .leaving {
            for placement in placements where placement.replica(on: old)?.state == .serving {
                let serving = placement.nodes(.serving)
                let isAvailable = Placement.safety(of: serving, running: running).isAvailable
                if isAvailable, holders.contains(where: { !serving.contains($0.node) }) { continue }
                guard serving.count > 1 else {
                    throw .maintenance(.onlyReplica(keyspace: placement.name))
                }
                if isAvailable,
                    !Placement.safety(of: serving.filter { $0 != old }, running: running)
                        .isAvailable
                {
                    throw .maintenance(.neededReplica(keyspace: placement.name))
                }
            }
        }
    }

    /// The leaving members that stay for a keyspace without a majority, perhaps for good.
    package func stranded(placements: [Placement], running: Set<NodeID>) -> Set<NodeID> {
        Set(members.filter { $0.role == .leaving }.map(\.node)).filter { node in
            placements.contains {
                $0.nodes(.serving, .leaving).contains(node) && !$0.hasMajority(running: running)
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
        reachable: Set<NodeID>
    ) -> [MembershipStep] {
        let waiting = members.filter { member in
            member.role == .leaving
                && placements.contains { placement in
                    placement.nodes(.serving, .leaving).contains(member.node)
                        && (reachable.contains(member.node)
                            || !placement.hasMajority(running: reachable))
                }
        }.map(\.node)
        var held = self
        for node in waiting { held.modify(node) { $0.role = .learner } }
        return held.nextSteps(
            seeing: views, zones: zones, isOverridden: isOverridden
        ).map { step in
            guard case .record(var record) = step else { return step }
            for node in waiting { record.modify(node) { $0.role = .leaving } }
            return .record(record)
        }
    }
}
