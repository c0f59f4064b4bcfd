import Consensus
import Logging
import MultiRaft
import Primitives
import Synchronization

/// Reports stalls of this node's log and state machines in its own log and metrics (docs/operations/health.md).
/// A group that waits for a busy or starved thread has no fault of storage. Any thread.
final class StallMonitor: Sendable {
    let logThread = ProcessorUse()
    /// The groups that make no progress, each with whether the storage was blamed for it.
    private let waits = Mutex<[StalledPart: [GroupID: Bool]]>([:])
    private let handovers = Counter()
    private let begun = Counter()

    /// A leader that hands over because its storage is slow counts as a stall, too.
    func summary(_ lanes: ApplyLanes) -> (begun: Int, isLasting: Bool) {
        (begun.value + handovers.value, stalled(.log, lanes) + stalled(.apply, lanes) > 0)
    }

    private func stalled(_ part: StalledPart, _ lanes: ApplyLanes) -> Int {
        let causes = Causes(logThread: logThread, lanes: lanes)
        return waits.withLock { $0[part] ?? [:] }.keys.count { causes.of(part, $0) == .blocked }
    }

    /// Asks the kernel once about each thread, because thousands of groups may share it.
    private final class Causes {
        private let logThread: ProcessorUse
        private let lanes: ApplyLanes
        private var known: [ObjectIdentifier: ProcessorUse.State] = [:]

        init(logThread: ProcessorUse, lanes: ApplyLanes) {
            (self.logThread, self.lanes) = (logThread, lanes)
        }

        func of(_ part: StalledPart, _ group: GroupID) -> ProcessorUse.State {
            guard let thread = part == .log ? logThread : lanes.processor(of: group) else {
                return .blocked
            }
            let state: ProcessorUse.State = known[ObjectIdentifier(thread)] ?? thread.state
            known[ObjectIdentifier(thread)] = state
            // Copying to a slow disk takes CPU time too.
            return part == .log && state == .computing ? .blocked : state
        }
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
        let causes = Causes(logThread: logThread, lanes: lanes)
        for alarm in effects.alarms {
            let group: GroupID = alarm.group
            switch alarm.value {
            case .raised(.stalled(let part)):
                let cause: ProcessorUse.State = causes.of(part, group)
                waits.withLock { $0[part, default: [:]][group] = cause == .blocked }
                switch cause {
                case .computing:
                    log(.notice, "requests wait while a large write is applied", group, part)
                case .starved:
                    log(
                        .warning, "this member is overloaded: writes wait for CPU time", group, part
                    )
                case .blocked:
                    begun.add()
                    log(.warning, "storage has stalled: check this node's disk", group, part)
                }
            case .lowered(.stalled(let part)):
                if waits.withLock({ $0[part]?.removeValue(forKey: group) }) == true {
                    log(.notice, "storage has recovered", group, part)
                }
            default: break
            }
        }
        for handover in effects.stallHandovers {
            let (group, part) = (handover.group, handover.value.cause)
            let target: Logger.Metadata = [
                "target": "\(handover.value.target.map(\.description) ?? "none")"
            ]
            switch causes.of(part, group) {
            case .computing:
                log(
                    .notice, "giving up leadership while a large write is applied", group, part,
                    target)
            case .starved:
                log(
                    .warning, "giving up leadership because this member is overloaded", group, part,
                    target)
            case .blocked:
                handovers.add()
                log(
                    .warning, "giving up leadership because storage has stalled", group, part,
                    target)
            }
        }
    }

    func lines(_ lanes: ApplyLanes) -> [MetricLine] {
        [
            MetricLine(
                name: "spine_groups_log_stalled",
                help: "Groups that have waited an election timeout for this node's log.",
                type: "gauge", samples: [("", "\(stalled(.log, lanes))")]),
            MetricLine(
                name: "spine_groups_apply_stalled",
                help:
                    "Groups with committed entries, of which none was applied for an election timeout although the apply thread needs no CPU time.",
                type: "gauge", samples: [("", "\(stalled(.apply, lanes))")]),
            MetricLine(
                name: "spine_stall_handovers_total",
                help: "Times that this node gave up leadership because its storage had stalled.",
                type: "counter", samples: [("", "\(handovers.value)")]),
        ]
    }
}
