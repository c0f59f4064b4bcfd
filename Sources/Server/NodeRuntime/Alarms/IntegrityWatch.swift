import Logging
import Primitives
import RecordStore
import StoreAPI
import Threading

/// Raises and ends this member's alarm CORRUPT as its state is given up, disputed and sound again.
enum IntegrityWatch {
    static let interval: Duration = .seconds(1)

    /// - Parameter alarm: this member's own, of the kind `corrupt`.
    /// - Returns: nil: it is as it is to be.
    static func change(
        of alarm: Alarm?, for trust: StateTrust, at node: NodeID
    ) -> AlarmChange? {
        let cause: Alarm.Cause? =
            switch trust {
            case .trusted: nil
            case .distrusted: .rebuild
            case .disputed: .dispute
            }
        guard let alarm else {
            return cause.map { .raise(Alarm(member: node, kind: .corrupt, cause: $0)) }
        }
        // One that an operator has raised is the operator's to end.
        guard alarm.cause == .rebuild || alarm.cause == .dispute, alarm.cause != cause else {
            return nil
        }
        return .clear(member: node, .corrupt, raisedBy: alarm.cause)
    }
}

/// Applies `IntegrityWatch` to this member at each interval.
struct IntegrityMonitor: NodeComponent {
    let context: NodeContext
    let alarms: AlarmManager
    let stateGuard: StateGuard

    /// Until the task is cancelled.
    func run() async {
        // A small state is replaced before anybody looks: it is told of all the same.
        var rebuildsTold = 0
        while await Ticker.sleep(about: IntegrityWatch.interval) {
            let own = alarms.knownAlarms.first { $0.member == id && $0.kind == .corrupt }
            let rebuilds = metrics.rebuilds.value
            let trust = rebuilds > rebuildsTold ? .distrusted : stateGuard.trust
            guard let change = IntegrityWatch.change(of: own, for: trust, at: id) else {
                rebuildsTold = rebuilds
                continue
            }
            // While group 0 itself is not read here, this member's log and metrics have to do.
            if case .success = await alarms.change(change), trust == .distrusted {
                rebuildsTold = rebuilds
            }
        }
    }
}
