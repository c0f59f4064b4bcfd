import Consensus
import MultiRaft
import Primitives

/// What a node's `SicknessMonitor` and `HealthMonitor` keep in memory.
struct MonitorProcess {
    struct Probe {
        var sentAt: UInt64
        var sickness: Sickness?
        var syncMilliseconds: Int?
        var positions: [GroupID: ProgressWatch.Position]
        var voters: [VotersInForce] = []
    }

    /// Two for each of the daemon's seconds.
    var samples = 0
    var log = HangDetector(samplesToHang: 20, samplesToRecover: 6)
    var meter = SimulatedSyncMeter()
    var disk = SlowDiskDetector()
    /// The latest of each node, this one included.
    var probes: [NodeID: Probe] = [:]
    var sick: [NodeID: Sickness] = [:]
    var isolation = Isolation()
    var watch = ProgressWatch()
    var health = ClusterHealth()
    var healing = HealingTracker()
    /// The groups whose voters it reports.
    var changing: [GroupID] = []

    var uptimeSeconds: Int { samples / 2 }

    mutating func follow(_ records: PlacementSnapshot) {
        changing = records.placements.filter(\.isChangingVoters).map(\.group)
    }
}

// Each node finds out its own sickness and the health of all replicas. Probes take no time, but need a working link.
extension World {
    /// Microseconds that stand for one second of the daemon: an election timeout in both.
    static let daemonSecond: UInt64 = 100_000
    /// A silent node counts as reachable for this long.
    private static let probeLifetime = 3 * daemonSecond

    func runMonitors() {
        schedule(.monitors, in: Self.daemonSecond / 2)
        for node in nodes where node.isUp { crashIfLooping(node) }
        let running = nodes.filter { $0.isUp && $0.pausedUntil <= now }
        for node in running {
            let probe = sample(node)
            for peer in running where reaches(node, peer) { peer.monitor.probes[node.id] = probe }
        }
        for node in running {
            node.monitor.sick = Sickness.counted(
                node.monitor.probes.compactMapValues(\.sickness),
                voters: nodes[..<founders].map(\.id))
            let fresh = freshProbes(at: node)
            if hasSickMembers || readiness?.isolates == true, options.sabotage != .noIsolation {
                isolate(at: node, reaching: fresh)
            }
            if !node.monitor.samples.isMultiple(of: 2) { observeHealth(at: node, fresh) }
        }
    }

    private func freshProbes(at node: Node) -> [NodeID: MonitorProcess.Probe] {
        node.monitor.probes.filter { now - $0.value.sentAt < Self.probeLifetime }
    }

    private func compareDisks(at node: Node, _ sample: SlowDiskDetector.Sample) {
        let (members, fresh) = (
            (readiness?.membership ?? placedMembership).members, freshProbes(at: node)
        )
        let peers = members.filter { $0.node != node.id }.map { member in
            SlowDiskDetector.Peer(
                isVoter: member.role == .voter, latency: fresh[member.node]?.syncMilliseconds,
                sickness: fresh[member.node]?.sickness)
        }
        node.monitor.disk.observe(sample, peers: peers, voters: members.count { $0.role == .voter })
        if node.monitor.disk.wantsTestSync { node.monitor.meter.beginTest(at: now) }
    }

    private func sample(_ node: Node) -> MonitorProcess.Probe {
        node.monitor.samples += 1
        let syncs = sampleSyncs(of: node)
        node.monitor.log.observe(syncs.inFlight)
        compareDisks(at: node, syncs)
        var probe = MonitorProcess.Probe(
            sentAt: now, syncMilliseconds: node.monitor.disk.latency, positions: [:])
        if node.monitor.disk.isSlow { probe.sickness = .slow }
        if node.crashes.isLooping(uptimeSeconds: node.monitor.uptimeSeconds) {
            probe.sickness = .looping
        }
        if node.monitor.log.isHung { probe.sickness = .hung }
        if node.ailment?.kind == .full { probe.sickness = .full }
        for seat in node.seats where seat.isRunning {
            probe.positions[spec(seat).id] = .init(
                commit: seat.last?.commitIndex ?? .zero, applied: seat.machine.appliedIndex)
        }
        if node.monitor.samples == 1, placing != nil, let records = placements(at: node) {
            node.monitor.follow(records)
        }
        probe.voters = node.monitor.changing.compactMap { id in
            node.withCore { $0.view(of: id).map(VotersInForce.init) }
        }
        return probe
    }

    private func isolate(at node: Node, reaching fresh: [NodeID: MonitorProcess.Probe]) {
        let (sick, down) = (node.monitor.sick, Set(nodes.map(\.id)).subtracting(fresh.keys))
        tell(node) {
            node.monitor.isolation = $0.isolate(sick: sick, down: down, reserveBytes: 1 << 20)
        }
        endTurn(node)
    }

    private func observeHealth(at node: Node, _ fresh: [NodeID: MonitorProcess.Probe]) {
        let records = placing == nil ? nil : placements(at: node)
        guard let placements = records?.placements ?? readiness?.placements else { return }
        let time = Duration.milliseconds(now * 1_000 / Self.daemonSecond)
        node.monitor.watch.observe(fresh.mapValues(\.positions), placements: placements, at: time)
        let watch = node.monitor.watch
        var health = ClusterHealth()
        for id in fresh.keys {
            health.nodes[id] = watch.health(
                of: id, reported: ReplicaHealth(node.monitor.sick[id]))
        }
        health.adopt(fresh.mapValues(\.voters))
        node.monitor.health = health
        guard let records else { return }
        node.monitor.follow(records)
        let term = node.core?.group(.system).flatMap { $0.leader == nil ? nil : $0.term }
        let seen = observation(at: node, records)
        node.monitor.healing.observe(seen, term: term, applied: watch.applied, at: time)
    }

    /// - Parameter sabotage: makes every reachable node count as healthy.
    func observation(
        at node: Node, _ records: PlacementSnapshot,
        blindedBy sabotage: Sabotage = .healingByHeartbeat
    ) -> ClusterObservation {
        var health = node.monitor.health
        if options.sabotage == sabotage {
            health.nodes = health.nodes.mapValues { _ in NodeHealth() }
        }
        return ClusterObservation(
            membership: placedMembership, placements: records.placements, zones: zonesOfNodes,
            health: health,
            usage: node.placement.usage)
    }
}
