import Consensus
import Logging
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Threading

/// Finds out whether this member is sick, and has consensus isolate the sick members (docs/operations/health.md).
/// Once started, it never waits for the disk.
final class SicknessMonitor: NodeComponent {
    /// After a start, peers that have not been heard yet do not count as down.
    private static let startPatience: Duration = .seconds(3)

    private struct Findings {
        var startedAt = ContinuousClock.now
        /// The disk is full, and the alarm is not committed yet.
        var isRaisingAlarm = false
        var reserveBytes = 0
        var isHung = false
        var disk = SlowDiskDetector()
    }

    let context: NodeContext
    let runs: RunRecord
    private let membership: MembershipManager
    private let alarms: AlarmManager
    private let health: PeerHealth
    private let meter: SyncMeter
    private let paused: @Sendable (GroupID) -> Void
    private let findings = Mutex(Findings())

    /// - Parameter paused: called when a replica stops serving clients. It must not block.
    init(
        _ context: NodeContext, membership: MembershipManager, alarms: AlarmManager,
        health: PeerHealth, runs: RunRecord, logDirectory: String,
        paused: @escaping @Sendable (GroupID) -> Void
    ) {
        self.context = context
        self.membership = membership
        self.alarms = alarms
        self.health = health
        self.runs = runs
        self.paused = paused
        meter = SyncMeter(directory: logDirectory, metrics: context.metrics, logger: context.logger)
    }

    private var uptime: Duration { .now - findings.withLock { $0.startedAt } }

    /// Call it before peers can connect, or a full member would begin to catch up.
    func start(disks: [DiskSpace?]) {
        findings.withLock { $0.startedAt = .now }
        runs.reached(seconds: 0)
        measured(disks, configuration.spaceWatch.verdict(disks: disks, used: 0, alarm: nil))
        // The first probe must not call a looping member well.
        post(sick: [:], own: reported[id], Isolation())
        enforce()
    }

    func measured(_ disks: [DiskSpace?], _ verdict: SpaceWatch.Verdict) {
        let left = disks.compactMap { $0?.left }.reduce(configuration.spaceWatch.diskReserve, min)
        findings.withLock {
            $0.isRaisingAlarm = verdict == .raise(.disk)
            $0.reserveBytes = Int(clamping: left)
        }
    }

    /// Until the task is cancelled.
    func run() async {
        // One entry can take long to apply on a sound disk.
        var log = HangDetector(samplesToHang: 20, samplesToRecover: 6)
        let lanes = mailboxes.apply.lanes
        var apply = lanes.map { _ in HangDetector(samplesToHang: 60, samplesToRecover: 6) }
        var milestone = 5
        while await Ticker.sleep(about: .milliseconds(500)) {
            let sample = meter.sample()
            log.observe(metrics.stalls.logThread.sample() == .starved ? nil : sample.inFlight)
            for (index, lane) in lanes.enumerated() {
                apply[index].observe(
                    lane.processor.sample() == .blocked ? lane.activity.current : nil)
            }
            findings.withLock { $0.isHung = log.isHung || apply.contains(where: \.isHung) }
            compareDisks(sample)
            enforce()
            if milestone <= CrashHistory.stableSeconds, uptime >= .seconds(milestone) {
                _ = DedicatedThread(name: "spine-runs") { [runs, milestone] in
                    runs.reached(seconds: milestone)
                }
                milestone *= 2
            }
        }
    }

    private func compareDisks(_ sample: SlowDiskDetector.Sample) {
        let all = membership.roster.current.membership.members
        let peers = all.filter { $0.node != id }.map { member in
            SlowDiskDetector.Peer(
                isVoter: member.role == .voter,
                latency: membership.isReachable(member.node)
                    ? health.syncMilliseconds(of: member.node) : nil,
                sickness: health.sickness(of: member.node))
        }
        let disk = findings.withLock {
            $0.disk.observe(sample, peers: peers, voters: all.count { $0.role == .voter })
            return $0.disk
        }
        context.conditions.post(syncMilliseconds: disk.latency)
        if disk.wantsTestSync, !peers.isEmpty { meter.beginTest() }
    }

    /// Acts on the present findings, alarms and probes. Any thread.
    func enforce() {
        let conditions = context.conditions
        guard
            !reported.isEmpty || conditions.sickness != nil || !conditions.sick.isEmpty
                || !conditions.isolation.paused.isEmpty || !conditions.awaitingSpace.isEmpty
        else { return }
        mailboxes.consensus.postRegardless(.tell { [self] in isolate(&$0) })
    }

    private var members: [NodeID] { membership.roster.current.membership.members.map(\.node) }

    /// `full` overrides the others, because it alone limits what a member stores.
    private var reported: [NodeID: Sickness] {
        var sick: [NodeID: Sickness] = [:]
        for node in members where node != id { sick[node] = health.sickness(of: node) }
        let own = findings.withLock { $0 }
        if own.disk.isSlow { sick[id] = .slow }
        if runs.history.isLooping(uptimeSeconds: Int(uptime.components.seconds)) {
            sick[id] = .looping
        }
        if own.isHung { sick[id] = .hung }
        if own.isRaisingAlarm { sick[id] = .full }
        for alarm in alarms.knownAlarms where alarm.cause == .fullMember {
            sick[alarm.member] = .full
        }
        return sick
    }

    /// Within a turn of consensus, so that results are posted in order.
    private func isolate(_ multi: inout MultiRaft) {
        let reported = reported
        let voters = membership.roster.current.membership.voters.map(\.node)
        let sick = Sickness.counted(reported, voters: voters)
        let down = uptime < Self.startPatience ? [] : Set(members).subtracting(membership.reachable)
        var isolation = multi.isolate(
            sick: sick, down: down, reserveBytes: findings.withLock { $0.reserveBytes })
        isolation.paused.formUnion(
            context.conditions.awaitingSpace.filter { board.status(of: $0)?.role != .leader })
        post(sick: sick, own: reported[id], isolation)
    }

    private func post(sick: [NodeID: Sickness], own: Sickness?, _ isolation: Isolation) {
        let conditions = context.conditions
        let (previous, wasPaused) = (conditions.sickness, conditions.isolation.paused)
        conditions.post(sick: sick, own: own, isolation: isolation)
        if isolation.paused != wasPaused { board.changes.notify() }
        for group in isolation.paused.subtracting(wasPaused) { paused(group) }
        guard own != previous else { return }
        if let sickness = own {
            logger.warning(
                "this member is sick: \(sickness.explanation)")
        } else {
            logger.notice("this member is well again")
        }
    }

    /// In Prometheus's text format.
    var metricsText: String {
        let (own, isolation) = (context.conditions.sickness, context.conditions.isolation)
        let disk = findings.withLock { $0.disk }
        return MetricLine.text([
            MetricLine(
                name: "spine_member_sick", help: "1 while this member is sick for this cause.",
                type: "gauge",
                samples: Sickness.allCases.map { ("cause=\"\($0.name)\"", $0 == own ? "1" : "0") }),
            MetricLine(
                name: "spine_disk_sync_seconds",
                help:
                    "The recent time of a log sync on this member, and the peers' time that it is compared with.",
                type: "gauge",
                samples: [("member", disk.latency), ("peers", disk.baseline)].compactMap {
                    name, time in
                    time.map { ("of=\"\(name)\"", "\(Double($0) / 1_000)") }
                }),
            .gauge(
                "spine_groups_without_space",
                "Groups on this member that refuse writes because they depend on a full disk.",
                isolation.withoutSpace.count),
            .gauge(
                "spine_groups_awaiting_space",
                "Replicas on this member that cannot catch up, because their snapshot does not fit on its disk.",
                context.conditions.awaitingSpace.count),
            .gauge(
                "spine_groups_paused",
                "Replicas on this member that serve no clients because its disk is or was sick, or too small.",
                isolation.paused.count),
        ])
    }
}
