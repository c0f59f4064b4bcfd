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
        node == id ? board.quarantined : health.quarantined(on: node)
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

    /// nil unless it is a created keyspace or a shard that exists.
    func availability(of keyspace: KeyspaceID) -> KeyspaceAvailability? {
        guard let placement = membership.roster.placement(of: keyspace.group), !placement.isDeleted,
            placement.name == keyspace.name
        else { return nil }
        return KeyspaceAvailability(placement) { isRunning($0, in: placement.group) }
    }

    /// Adds the quarantined replicas, and the replicas of the drained members.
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
        guard report.membership.members.contains(where: \.isDrained) else {
            return .success(report)
        }
        return await refresh(linearizable: false).map { records in
            var records = records
            records.cluster.membership = report.membership
            report.drainedReplicas = planner(records).drainedReplicas(isRunning: isRunning)
            return report
        }
    }

    /// In Prometheus's text format.
    var availabilityMetrics: String {
        let all = membership.roster.allPlacements.compactMap { availability(of: $0.keyspace) }
        var text = ""
        func gauge(_ name: String, _ help: String, _ value: (KeyspaceAvailability) -> Int) {
            MetricLine(
                name: name, help: help, type: "gauge",
                samples: all.map { ("keyspace=\"\($0.name)\"", "\(value($0))") }
            ).write(into: &text)
        }
        gauge(
            "spine_keyspace_has_majority",
            "1 if this member reaches a majority of the voters of a created keyspace or shard."
        ) { $0.hasMajority ? 1 : 0 }
        gauge(
            "spine_keyspace_replicas_running",
            "Voters of a created keyspace or shard that this member reaches and that are not quarantined.",
            \.running)
        gauge(
            "spine_keyspace_replicas_wanted",
            "The configured replica count of a created keyspace or shard.", \.wanted)
        return text
            + MetricLine.text([
                .counter(
                    "spine_autopilot_replica_rebuilds_total",
                    "Replicas of dead members that this member has begun to rebuild elsewhere.",
                    rebuilds.value)
            ])
    }
}
