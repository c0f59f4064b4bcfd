import Consensus
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import WireProtocol

extension MetricsExporter {
    /// The members and zones, as this member sees them.
    var memberLines: [MetricLine] {
        let membership = prober.roster.current.membership
        let reachable = Set(prober.clock.reports.map(\.member))
        return [
            MetricLine(
                name: "etcd_server_id", help: "This member's ID, in hexadecimal.", type: "gauge",
                samples: [("server_id=\"\(id)\"", "1")]),
            MetricLine(
                name: "spine_member_reachable",
                help: "1 if the member has responded to this one in the last 10 seconds.",
                type: "gauge",
                samples: membership.members.map {
                    (
                        "server_id=\"\($0.node)\",role=\"\($0.role)\"",
                        reachable.contains($0.node) ? "1" : "0"
                    )
                }),
        ] + safetyLines(membership)
    }

    private func safetyLines(_ membership: Membership) -> [MetricLine] {
        let (safety, health) = (prober.monitor.safety, prober.monitor.health)
        let sick = context.conditions.sick
        // A crash loop lasts between the starts too, so that an alert on it can fire.
        func state(_ node: NodeID) -> ReplicaHealth {
            sick[node] == .looping ? .looping : health[node].overall
        }
        let zones = Set(safety[.system]?.voters.map(\.zone) ?? []).subtracting([.unknown])
        // A keyspace with one replica is not meant to survive any loss.
        let isTolerated =
            zones.count > 1
            && safety.groups.allSatisfy {
                $0.safety.voters.count == 1
                    || $0.safety.isAvailable && $0.safety.neededZones.isEmpty
            }
        // Waiting does not help a group that needs this member although all its voters are healthy and connected.
        let blocking = safety.stopped(byLosing: [id]).count(where: \.safety.isDegraded)
        let space = alarms.knownAlarms.filter { $0.kind == .noSpace }
        let isolated = Set(space.map(\.member)).subtracting(
            space.filter(\.stopsWrites).map(\.member))
        return [
            MetricLine(
                name: "spine_member_health",
                help: "1 for each member's health, as this member sees it.", type: "gauge",
                samples: membership.members.map {
                    ("server_id=\"\($0.node)\",health=\"\(state($0.node).rawValue)\"", "1")
                }),
            MetricLine(
                name: "spine_space_alarm_isolated",
                help: "1 if the member's NOSPACE alarm stops only the groups that need it.",
                type: "gauge",
                samples: isolated.sorted().map { ("server_id=\"\($0)\"", "1") }),
            MetricLine(
                name: "spine_zones", help: "Availability zones that have a voter.", type: "gauge",
                samples: [("", "\(zones.count)")]),
            MetricLine(
                name: "spine_zone_loss_tolerated",
                help:
                    "1 if every group with several voters could accept writes after losing any one zone.",
                type: "gauge", samples: [("", isTolerated ? "1" : "0")]),
            MetricLine(
                name: "spine_groups_blocking_restart",
                help:
                    "Groups that have an unhealthy voter or a cut link, and would stop without this member.",
                type: "gauge", samples: [("", "\(blocking)")]),
        ]
    }

}
