import Consensus
import Logging
import MultiRaft
import Primitives

/// Reports stalls of this node's log and state machines in its own log and metrics (docs/operations/health.md).
/// Any thread.
final class StallMonitor: Sendable {
    private let logStalled = Counter()
    private let applyStalled = Counter()
    private let handovers = Counter()
    private let begun = Counter()

    /// A leader that hands over because it is slow counts as a stall, too.
    var summary: (begun: Int, isLasting: Bool) {
        (begun.value + handovers.value, logStalled.value + applyStalled.value > 0)
    }

    /// - Parameter served: groups that clients know. Thousands of others may stall at once, and are logged
    ///   at debug level.
    func report(_ effects: NodeEffects, served: Set<GroupID>, to logger: Logger) {
        for alarm in effects.alarms {
            switch alarm.value {
            case .raised(.stalled(let part)):
                (part == .log ? logStalled : applyStalled).add(1)
                begun.add()
                logger.log(
                    level: served.contains(alarm.group) ? .warning : .debug,
                    "storage has stalled: check this node's disk",
                    metadata: ["group": "\(alarm.group)", "cause": "\(part)"])
            case .lowered(.stalled(let part)):
                (part == .log ? logStalled : applyStalled).add(-1)
                logger.log(
                    level: served.contains(alarm.group) ? .notice : .debug, "storage has recovered",
                    metadata: ["group": "\(alarm.group)", "cause": "\(part)"])
            default: break
            }
        }
        for handover in effects.stallHandovers {
            handovers.add()
            logger.log(
                level: served.contains(handover.group) ? .warning : .debug,
                "giving up leadership because storage has stalled",
                metadata: [
                    "group": "\(handover.group)", "cause": "\(handover.value.cause)",
                    "target": "\(handover.value.target.map(\.description) ?? "none")",
                ])
        }
    }

    var lines: [MetricLine] {
        [
            MetricLine(
                name: "spine_groups_log_stalled",
                help: "Groups that have waited an election timeout for this node's log.",
                type: "gauge", samples: [("", "\(logStalled.value)")]),
            MetricLine(
                name: "spine_groups_apply_stalled",
                help:
                    "Groups with committed entries, of which none was applied for an election timeout.",
                type: "gauge", samples: [("", "\(applyStalled.value)")]),
            MetricLine(
                name: "spine_stall_handovers_total",
                help: "Times that this node gave up leadership because its storage had stalled.",
                type: "counter", samples: [("", "\(handovers.value)")]),
        ]
    }
}
