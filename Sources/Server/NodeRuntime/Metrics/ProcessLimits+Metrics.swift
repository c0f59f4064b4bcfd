import Primitives
import ResourceLimits

extension ProcessLimits {
    /// The memory budget, and the connections of each kind of listener (docs/operations/overload.md).
    var metricLines: [MetricLine] { memoryLines + connectionLines }

    private var memoryLines: [MetricLine] {
        let statistics = memory.statistics
        return [
            MetricLine(
                name: "spine_request_memory_bytes", help: "Bytes held for requests and responses.",
                type: "gauge",
                samples: MemoryBudget.Use.allCases.map {
                    ("use=\"\($0.rawValue)\"", "\(statistics.bytes[$0] ?? 0)")
                }),
            MetricLine(
                name: "spine_request_memory_limit_bytes", help: "--request-memory-bytes.",
                type: "gauge", samples: [("", "\(memory.limitBytes)")]),
            MetricLine(
                name: "spine_request_memory_refusals_total",
                help: "Requests and responses that did not fit into the memory budget.",
                type: "counter", samples: [("", "\(statistics.refusals)")]),
            MetricLine(
                name: "spine_request_memory_evictions_total",
                help: "Times that a client lost its unfinished requests or unread responses.",
                type: "counter", samples: [("", "\(statistics.evictions)")]),
        ]
    }

    private var connectionLines: [MetricLine] {
        let kinds = Dictionary(grouping: limiters, by: \.name).sorted { $0.key < $1.key }
        func sums(
            _ labels: String = "", _ value: (ConnectionLimiter) -> Int
        ) -> [(labels: String, value: String)] {
            kinds.map { ("listener=\"\($0.key)\"\(labels)", "\($0.value.map(value).reduce(0, +))") }
        }
        return [
            MetricLine(
                name: "spine_connections", help: "Open inbound connections.", type: "gauge",
                samples: sums { $0.statistics.open }),
            MetricLine(
                name: "spine_connections_limit", help: "The limit on inbound connections.",
                type: "gauge", samples: sums { $0.connectionsMax }),
            MetricLine(
                name: "spine_connections_closed_total",
                help: "Connections closed by the connection limit or the handshake timeout.",
                type: "counter",
                samples: ConnectionLimiter.CloseReason.allCases.flatMap { reason in
                    sums(",reason=\"\(reason.rawValue)\"") { $0.statistics.closed[reason] ?? 0 }
                }),
        ]
    }
}
