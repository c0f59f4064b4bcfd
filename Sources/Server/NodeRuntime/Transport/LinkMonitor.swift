import Logging
import MultiRaft
import Primitives
import RecordModel
import Synchronization

/// Runs this member's `LinkMap`, and carries out its decisions (docs/operations/health.md, "Cut links"). Any thread.
final class LinkMonitor: NodeComponent {
    private struct State {
        var map: LinkMap
        var members: [NodeID] = []
        /// As consensus was last told.
        var cuts: [CutLink] = []
    }

    let context: NodeContext
    let relay: TunnelRelay
    private let roster: PeerRoster
    private let state: Mutex<State>

    init(_ context: NodeContext, roster: PeerRoster) {
        self.context = context
        self.roster = roster
        state = Mutex(State(map: LinkMap(own: context.id)))
        relay = TunnelRelay(
            own: context.id, roster: roster, silence: context.configuration.electionTimeout * 3,
            logger: context.logger)
    }

    var cuts: [CutLink] { state.withLock { $0.cuts } }

    func receivedProbe(from node: NodeID, isRelayed: Bool) {
        state.withLock { $0.map.receivedProbe(from: node, isRelayed: isRelayed) }
    }

    func received(_ report: LinkReport, from node: NodeID) {
        state.withLock { $0.map.received(report, from: node) }
    }

    /// Call it once for each round of probes, from one task.
    func sample(transport: PeerTransport, health: HealthMonitor) {
        let members = roster.current.membership.members
        let (report, map, before) = state.withLock { state in
            if case let nodes = members.map(\.node), nodes != state.members {
                state.map.update(members: nodes)
                state.members = nodes
            }
            let (report, before) = (state.map.sample(), state.cuts)
            state.cuts = state.map.cuts
            return (report, state.map, before)
        }
        let cuts = map.cuts
        if let report {
            transport.route(through: map.relays)
            for member in members where member.node != id {
                transport.send(report, to: member.node)
            }
        }
        guard !cuts.isEmpty || !before.isEmpty else { return }
        let unfit = Set(members.filter { $0.isDrained || !health.isReachable($0.node) }.map(\.node))
        mailboxes.consensus.postRegardless(.tell { $0.avoid(cuts: cuts, unfit: unfit) })
        for peer in cuts.filter({ !before.contains($0) }).compactMap({ $0.end(opposite: id) }) {
            logger.warning(
                "the link to a peer is cut, and another member relays; check the network between the two",
                metadata: [
                    "peer": "\(peer)", "relay": "\(map.relay(to: peer)?.description ?? "none")",
                ])
        }
        for peer in before.filter({ !cuts.contains($0) }).compactMap({ $0.end(opposite: id) }) {
            logger.notice("the link to a peer is no longer relayed", metadata: ["peer": "\(peer)"])
        }
    }

    /// In Prometheus's text format.
    var metricsText: String {
        let states = state.withLock { $0.map.states }
        var samples: [(labels: String, value: String)] = []
        for (node, current) in states {
            for state in LinkMap.State.allCases {
                let labels = "server_id=\"\(node)\",state=\"\(state.rawValue)\""
                samples.append((labels, state == current ? "1" : "0"))
            }
        }
        return MetricLine.text([
            MetricLine(
                name: "spine_peer_link",
                help: "1 for the state of this member's link to a peer: direct, relayed or down.",
                type: "gauge", samples: samples),
            .gauge(
                "spine_peer_tunnels", "Connections that this member relays between two others.",
                relay.openCount),
        ])
    }
}
