import Consensus
import Logging
import MultiRaft
import Primitives
import Synchronization

/// Reports stalls of this node's log and state machines in its own log and metrics (docs/operations/health.md).
/// A group that waits for a busy apply thread has no fault of storage. Any thread.
final class StallMonitor: Sendable {
    private let logStalled = Counter()
    /// The groups whose apply makes no progress, each with whether the storage was blamed for it.
    private let applyWaits = Mutex<[GroupID: Bool]>([:])
    private let handovers = Counter()
    private let begun = Counter()

    /// A leader that hands over because its storage is slow counts as a stall, too.
    func summary(_ lanes: ApplyLanes) -> (begun: Int, isLasting: Bool) {
        (begun.value + handovers.value, logStalled.value + applyStalled(lanes) > 0)
    }

    private func applyStalled(_ lanes: ApplyLanes) -> Int {
        applyWaits.withLock { $0 }.keys.count { !lanes.isBusy(with: $0) }
    }

    /// - Parameter served: groups that clients know. Thousands of others may stall at once, and are logged
    ///   at debug level.
    func report(
        _ effects: NodeEffects, served: Set<GroupID>, _ lanes: ApplyLanes, to logger: Logger
    ) {
        func log(
            _ level: Logger.Level, _ message: Logger.Message, _ group: GroupID, _ part: StalledPart,
            _ more: Logger.Metadata = [:]
        ) {
            logger.log(
                level: served.contains(group) ? level : .debug, message,
                metadata: more.merging(["group": "\(group)", "cause": "\(part)"]) { $1 })
        }
        for alarm in effects.alarms {
            let group: GroupID = alarm.group
            switch alarm.value {
            case .raised(.stalled(.apply)) where lanes.isBusy(with: group):
                applyWaits.withLock { $0[group] = false }
                log(.notice, "requests wait while a large write is applied", group, .apply)
            case .raised(.stalled(let part)):
                if part == .log {
                    logStalled.add(1)
                } else {
                    applyWaits.withLock { $0[group] = true }
                }
                begun.add()
                log(.warning, "storage has stalled: check this node's disk", group, part)
            case .lowered(.stalled(let part)):
                if part == .log { logStalled.add(-1) }
                if part == .log || applyWaits.withLock({ $0.removeValue(forKey: group) }) == true {
                    log(.notice, "storage has recovered", group, part)
                }
            default: break
            }
        }
        for handover in effects.stallHandovers {
            let (group, cause) = (handover.group, handover.value.cause)
            let target: Logger.Metadata = [
                "target": "\(handover.value.target.map(\.description) ?? "none")"
            ]
            if cause == .apply, lanes.isBusy(with: group) {
                log(
                    .notice, "giving up leadership while a large write is applied", group, cause,
                    target)
            } else {
                handovers.add()
                log(
                    .warning, "giving up leadership because storage has stalled", group, cause,
                    target)
            }
        }
    }

    func lines(_ lanes: ApplyLanes) -> [MetricLine] {
        [
            MetricLine(
                name: "spine_groups_log_stalled",
                help: "Groups that have waited an election timeout for this node's log.",
                type: "gauge", samples: [("", "\(logStalled.value)")]),
            MetricLine(
                name: "spine_groups_apply_stalled",
                help:
                    "Groups with committed entries, of which none was applied for an election timeout although the apply thread is not computing.",
                type: "gauge", samples: [("", "\(applyStalled(lanes))")]),
            MetricLine(
                name: "spine_stall_handovers_total",
                help: "Times that this node gave up leadership because its storage had stalled.",
                type: "counter", samples: [("", "\(handovers.value)")]),
        ]
    }
}
