import MultiRaft
import Primitives

extension UsageMonitor {
    /// The gauges describe the cluster, and have no samples while this member lacks measurements.
    var metricsText: String {
        let estimate =
            cluster.members.isEmpty
            ? nil : estimate(targetPercent: CapacityEstimate.targetPercentDefault)
        let resources =
            estimate.map { [("disk", $0.disk), ("cpu", $0.cpu), ("apply", $0.apply)] } ?? []
        let limits =
            estimate.map {
                [
                    ("size", $0.groups.count(where: \.isTooLarge)),
                    ("load", $0.groups.count(where: \.isTooBusy)),
                ]
            } ?? []
        let lines = [
            MetricLine(
                name: "spine_capacity_nodes",
                help: "Voters and storage members that are not drained or being removed.",
                type: "gauge", samples: estimate.map { [("", "\($0.nodes)")] } ?? []),
            MetricLine(
                name: "spine_capacity_nodes_needed",
                help:
                    "Nodes that the load needs at \(CapacityEstimate.targetPercentDefault)% utilisation.",
                type: "gauge", samples: estimate.map { [("", "\($0.nodesNeeded)")] } ?? []),
            MetricLine(
                name: "spine_capacity_used_ratio",
                help: "The share of the cluster's capacity that is in use.", type: "gauge",
                samples: resources.filter { $1.capacity > 0 }.map {
                    ("resource=\"\($0)\"", "\($1.used / $1.capacity)")
                }),
            MetricLine(
                name: "spine_capacity_oversized_groups",
                help: "Keyspaces and shards that are too large or too busy for more nodes to help.",
                type: "gauge", samples: limits.map { ("reason=\"\($0)\"", "\($1)") }),
            MetricLine(
                name: "spine_balancing_transfers_total",
                help:
                    "Transfers of leadership that this member began in order to balance the load.",
                type: "counter", samples: [("", "\(transfers.value)")]),
        ]
        var text = ""
        for line in lines { line.write(into: &text) }
        return text
    }
}
