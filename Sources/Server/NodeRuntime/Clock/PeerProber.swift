import Logging
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import StoreAPI
import Threading
import WireProtocol

/// The exchange of probes, which carry each member's cluster level, clock and log positions.
struct PeerProber: NodeComponent {
    let context: NodeContext
    let clock: ClusterClock
    let level: LevelManager
    let transport: PeerTransport
    let roster: PeerRoster
    let health: PeerHealth
    let monitor: HealthMonitor
    let links: LinkMonitor
    /// Called when a member's offered level has changed.
    let offerChanged: @Sendable () -> Void
    let progress = ProgressTracker()

    static let probeInterval: Duration = .seconds(1)

    /// Until the task is cancelled.
    func run() async {
        // The first probe replaces what this member reported before its restart.
        await monitor.followVoters()
        repeat {
            let membership = roster.current.membership
            clock.update(membership)
            let members = Set(membership.members.map(\.node))
            progress.retain(members)
            health.retain(members)
            let positions = positions
            let voters = monitor.voters
            monitor.received(positions, from: id)
            for member in membership.members where member.node != id {
                var request = probe()
                (request.positions, request.voters) = (positions, voters)
                request.quarantined = board.quarantined
                transport.send(request, to: member.node)
            }
            links.sample(transport: transport, health: monitor)
            logClockAlarms()
            // Repeats a write of the data directory that failed.
            level.adopt(level.levels.committed)
        } while await Ticker.sleep(about: Self.probeInterval)
    }

    /// A request, or the response to `request`.
    func probe(respondingTo request: PeerProbe? = nil) -> PeerProbe {
        var probe = PeerProbe(
            supported: .latest, offered: configuration.levelMax, level: level.levels.committed,
            wallClock: wallClockMicroseconds(), isResponse: request != nil,
            incarnation: request?.incarnation ?? context.incarnation,
            requestedAt: request?.requestedAt ?? ClusterClock.monotonic)
        probe.sickness = context.conditions.sickness
        probe.syncMilliseconds = context.conditions.syncMilliseconds.map(UInt32.init(clamping:))
        return probe
    }

    /// Of this member's replicas.
    var positions: [PeerProbe.Position] {
        stores.keys.compactMap { group in
            board.status(of: group).map {
                PeerProbe.Position(
                    group: group, commitIndex: $0.commitIndex,
                    appliedIndex: $0.appliedIndex)
            }
        }
    }

    /// Called on an event loop.
    func received(_ probe: PeerProbe, from peer: NodeID) {
        if !probe.isResponse { transport.send(self.probe(respondingTo: probe), to: peer) }
        // A response to an earlier start may quote another boot's monotonic clock.
        if !probe.isResponse || probe.incarnation == context.incarnation {
            clock.received(probe, from: peer)
        }
        let own = probe.positions.isEmpty ? [] : positions
        progress.received(probe.positions, from: peer, own: own, at: .now)
        monitor.received(probe.positions, from: peer)
        if !probe.positions.isEmpty { monitor.received(voters: probe.voters, from: peer) }
        health.receivedProbe(
            from: peer, quarantined: probe.positions.isEmpty ? nil : probe.quarantined,
            sickness: probe.sickness, syncMilliseconds: probe.syncMilliseconds.map { Int($0) },
            at: .now)
        if level.levels.offered(probe.offered, by: peer) { offerChanged() }
        level.adopt(probe.level)
    }

    private func logClockAlarms() {
        let (raised, cleared) = clock.checkAlarms()
        for alarm in raised {
            logger.error(
                "alarm CLOCK: a member's clock disagrees with the quorum's; check its time synchronisation",
                metadata: ["member": "\(alarm.member)", "offset_seconds": "\(alarm.seconds)"])
        }
        for member in cleared {
            logger.notice("alarm CLOCK ended", metadata: ["member": "\(member)"])
        }
    }

    var clockAlarmSamples: [(labels: String, value: String)] {
        clock.alarms.map { ("server_id=\"\($0.member)\",alarm_type=\"CLOCK\"", "1") }
    }

    var probeMetrics: [MetricLine] {
        [
            MetricLine(
                name: "spine_cluster_level", help: "The cluster level that this member uses.",
                type: "gauge", samples: [("", "\(level.clusterLevel)")]),
            MetricLine(
                name: "spine_cluster_level_supported",
                help: "The highest cluster level that this member supports.", type: "gauge",
                samples: [("", "\(ClusterLevel.latest)")]),
            MetricLine(
                name: "spine_clock_offset_seconds",
                help: "A member's wall clock minus the other voters', as measured by this member.",
                type: "gauge",
                samples: clock.reports.map { ("server_id=\"\($0.member)\"", "\($0.seconds)") }),
        ]
    }
}

extension QuorumClock.Report {
    fileprivate var seconds: Double { Double(offset) / 1e6 }
}
