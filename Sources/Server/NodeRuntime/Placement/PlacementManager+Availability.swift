import Consensus
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Threading

/// Which replicas can vote now. It comes from the placements and the members' probes, so a member knows it of
/// keyspaces that it has no replica of, and of idle groups, whose followers do not notice a lost leader.
extension PlacementManager {
    private func quarantined(on node: NodeID) -> [GroupID] {
        membership.monitor.quarantined(on: node)
    }

    func isQuarantined(_ node: NodeID, in group: GroupID) -> Bool {
        quarantined(on: node).contains(group)
    }

    var quarantinedReplicas: [NodeID: Set<GroupID>] {
        let nodes = membership.roster.current.membership.members.map(\.node)
        return Dictionary(uniqueKeysWithValues: nodes.map { ($0, Set(quarantined(on: $0))) })
    }

    func isRunning(_ node: NodeID, in group: GroupID) -> Bool {
        membership.isReachable(node) && !isQuarantined(node, in: group)
    }

    /// For calls that fail at once without a majority, so a replica that is slow or sick still counts.
    ///
    /// - Returns: nil unless it is a created keyspace or a shard that exists.
    func availability(of keyspace: KeyspaceID) -> KeyspaceAvailability? {
        guard let placement = membership.roster.placement(of: keyspace.group), !placement.isDeleted,
            placement.name == keyspace.name
        else { return nil }
        return stalledChange(of: placement)
            ?? KeyspaceAvailability(placement) { isRunning($0, in: placement.group) }
    }

    /// The voters in force, if a replica that joins or leaves has failed and left them without a majority.
    private func stalledChange(of placement: Placement) -> KeyspaceAvailability? {
        guard placement.isChangingVoters else { return nil }
        let running = placement.replicas.map(\.node).filter { isRunning($0, in: placement.group) }
        guard !placement.nodes(.joining, .leaving).allSatisfy(running.contains),
            let inForce = membership.monitor.voters(of: placement.group, reportedBy: running)
        else { return nil }
        // A report with a voter that the record has dropped is out of date.
        let known = placement.nodes(.joining, .serving, .leaving)
        guard (inForce.incoming + inForce.outgoing).allSatisfy(known.contains) else { return nil }
        return [inForce.incoming, inForce.outgoing].filter { !$0.isEmpty }.map { voters in
            var stage = placement
            for replica in placement.replicas {
                stage.set(voters.contains(replica.node) ? .serving : .retired, of: replica.id)
            }
            return KeyspaceAvailability(stage, isRunning: running.contains)
        }.first { !$0.hasMajority }
    }

    /// Adds the health and safety of all groups, and the replicas of the drained members.
    func completing(_ report: MemberReport) async -> Result<MemberReport, NodeError> {
        var report = report
        var quarantined = quarantinedReplicas
        // Raft remembers the quarantine of a member that has exited since.
        let held = stores.keyspaces.map(\.group)
        let remembered = await mailboxes.withGroups { multi in
            held.map { multi.group($0)?.quarantinedMembers.map(\.node) ?? [] }
        }
        for (group, nodes) in zip(held, remembered ?? []) {
            for node in nodes { quarantined[node, default: []].insert(group) }
        }
        let keyspaces = KeyspaceID.all + membership.roster.allPlacements.map(\.keyspace)
        report.quarantined = quarantined.mapValues { groups in
            keyspaces.filter { groups.contains($0.group) }
        }
        await membership.monitor.followZoneRule()
        var seen = membership.monitor.observation
        seen.membership = report.membership
        (report.health, report.safety) = (seen.health, seen.safety)
        report.healing = membership.monitor.healing
        guard report.membership.members.contains(where: \.isDrained) else {
            return .success(report)
        }
        return await refresh(linearizable: false).map { records in
            var records = records
            records.cluster.membership = report.membership
            report.drainedReplicas = planner(records).drainedReplicas()
            return report
        }
    }

    /// In Prometheus's text format.
    var availabilityMetrics: String {
        let (safety, healing) = (membership.monitor.safety, membership.monitor.healing)
        func gauge(_ name: String, _ help: String, _ value: (ClusterSafety.Group) -> Int)
            -> MetricLine
        {
            MetricLine(
                name: name, help: help, type: "gauge",
                samples: safety.groups.filter(\.id.isPlaced).map {
                    ("keyspace=\"\($0.name)\"", "\(value($0))")
                })
        }
        let atRisk = safety.groups.map(\.safety).count {
            $0.healthyCount < $0.voters.count && !$0.neededMembers.isEmpty
        }
        let stalled = HealingProgress.Reason.allCases.map { reason in
            (
                "reason=\"\(reason.rawValue)\"",
                "\(healing.stalls.first { $0.reason == reason }?.keyspaces.count ?? 0)"
            )
        }
        return MetricLine.text([
            gauge(
                "spine_keyspace_has_majority",
                "1 if a majority of the voters of a created keyspace or shard is healthy."
            ) { $0.safety.spareVoters >= 0 ? 1 : 0 },
            gauge(
                "spine_keyspace_replicas_running", "Healthy voters of a created keyspace or shard.",
                \.safety.healthyCount),
            gauge(
                "spine_keyspace_replicas_wanted",
                "The configured replica count of a created keyspace or shard."
            ) { membership.roster.placement(of: $0.id)?.replicasWanted ?? 0 },
            .gauge(
                "spine_groups_unavailable", "Groups whose healthy voters cannot commit a write.",
                safety.groups.count { !$0.safety.isAvailable }),
            .gauge(
                "spine_groups_at_risk",
                "Groups that have an unhealthy voter, and that the loss of another could stop.",
                atRisk),
            .gauge(
                "spine_groups_needing_member", "Groups whose writes stop if this member stops.",
                safety.stopped(byLosing: [id]).count),
            .gauge(
                "spine_healing_replicas_left",
                "Replicas that are missing, or on members that are unreachable, sick or being removed.",
                healing.left),
            MetricLine(
                name: "spine_healing_replicas_stalled",
                help: "Replicas whose repair waits, by reason.", type: "gauge", samples: stalled),
            .counter(
                "spine_autopilot_replica_rebuilds_total",
                "Replicas of dead or sick members that this member has begun to rebuild elsewhere.",
                rebuilds.value),
        ])
    }
}
