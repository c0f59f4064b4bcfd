import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Threading
import WireProtocol

/// Replaces members without an operator while this node leads group 0: quarantined members that ask for it, and dead
/// or sick voters when autopilot is on (docs/decisions/0037-self-healing.md).
final class SelfHealing: NodeComponent {
    private static let interval: Duration = .seconds(1)
    /// Between two log lines about a replacement that must wait.
    private static let warningInterval: Duration = .seconds(30)

    let context: NodeContext
    private let membership: MembershipManager
    private let alarms: AlarmManager
    private let replacements = Counter()
    private let rebuilds = Counter()

    init(_ context: NodeContext, membership: MembershipManager, alarms: AlarmManager) {
        self.context = context
        self.membership = membership
        self.alarms = alarms
    }

    /// Until the task is cancelled.
    func run() async {
        let loop = LeaderLoop(every: Self.interval) { [board] in
            board.status(of: .system)?.ledTerm
        }
        let start = ContinuousClock.now
        var nextWarning = Duration.zero
        await loop.run(remembering: SilenceTracker()) { silence in
            let (requests, now) = (membership.keeper.takeRebuildRequests(), .now - start)
            let silentSeconds = silence.observe(
                membership.roster.current.membership, reachable: membership.monitor.health.healthy,
                at: now)
            var waiting: [(member: NodeID, reason: String)] = []
            for node in requests {
                if let reason = await rebuild(node) { waiting.append((node, reason)) }
            }
            waiting += await replaceDead(silentSeconds: silentSeconds)
            guard !waiting.isEmpty, now >= nextWarning else { return }
            nextWarning = now + Self.warningInterval
            for (member, reason) in waiting {
                logger.warning(
                    "cannot replace a member yet",
                    metadata: ["member": "\(member)", "reason": "\(reason)"])
            }
        } whileFollowing: {
            // The member repeats its request to the leader. A kept one could be obsolete by the next term.
            _ = membership.keeper.takeRebuildRequests()
        }
    }

    /// - Returns: why the member must wait.
    private func rebuild(_ node: NodeID) async -> String? {
        if let other = alarms.knownAlarms.first(where: { $0.kind == .corrupt && $0.member != node })
        {
            return "member \(other.member) has a CORRUPT alarm too"
        }
        switch await membership.change(.maintenance(.rebuild(node))) {
        case .success:
            rebuilds.add()
            context.decisions.record(
                "RebuildMember", "\(node) as \(Membership.rebuiltID(of: node))")
            logger.warning(
                "replacing a quarantined member; it rejoins under a new ID",
                metadata: ["member": "\(node)", "successor": "\(Membership.rebuiltID(of: node))"])
            return nil
        // A repeated request.
        case .failure(.refused(.notFound)): return nil
        case .failure(let failure): return Self.describe(failure)
        }
    }

    /// - Returns: the replacements that were refused.
    private func replaceDead(silentSeconds: [NodeID: UInt64]) async -> [(NodeID, String)] {
        guard !silentSeconds.isEmpty, membership.roster.current.membership.autopilotSeconds != nil,
            case .success(let records) = await membership.readRecords(linearizable: false)
        else { return [] }
        var refused: [(NodeID, String)] = []
        let candidates = (records.membership ?? membership.founding).autopilotReplacements(
            silentSeconds: silentSeconds, zones: records.zones, stranded: membership.stranded)
        for (dead, standby) in candidates {
            if case .failure(let failure) = await membership.change(
                .maintenance(.autopilotReplace(dead, by: standby)))
            {
                refused.append((dead, Self.describe(failure)))
                continue
            }
            replacements.add()
            context.decisions.record("ReplaceMember", "\(dead) by \(standby)")
            logger.warning(
                "autopilot is replacing \(membership.isReachable(dead) ? "a sick" : "an unreachable") voter with a standby",
                metadata: ["member": "\(dead)", "standby": "\(standby)"])
            return []
        }
        return refused
    }

    private static func describe(_ failure: MembershipFailure) -> String {
        switch failure {
        case .refused(let refusal): EtcdError(refusal).message
        case .node(let error): "\(error)"
        }
    }

    /// In Prometheus's text format.
    var metricsText: String {
        let isEnabled = membership.roster.current.membership.autopilotSeconds != nil
        return MetricLine.text([
            .gauge("spine_member_drained", "1 while this member is drained.", membership.isDrained),
            .gauge("spine_autopilot_enabled", "1 while autopilot is on.", isEnabled),
            .counter(
                "spine_autopilot_replacements_total",
                "Dead voters that this member has replaced with a standby.", replacements.value),
            .counter(
                "spine_replicas_rejoined_total",
                "Quarantined members that this member has re-added under a new ID.", rebuilds.value),
        ])
    }
}
