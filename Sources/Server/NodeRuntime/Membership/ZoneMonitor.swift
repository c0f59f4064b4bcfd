import Consensus
import MultiRaft
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Threading

/// Whether writes can come to as many zones as they must, for whoever watches over the cluster.
final class ZoneMonitor: NodeComponent {
    private static let zoneInterval: Duration = .seconds(1)

    let context: NodeContext
    private let zoneBoard = Mutex<[GroupID: ZoneStanding]>([:])

    init(_ context: NodeContext) { self.context = context }

    /// As this node last saw it, by group; empty until it has looked.
    var zoneStandings: [GroupID: ZoneStanding] { zoneBoard.withLock { $0 } }

    /// Until the task is cancelled.
    func run() async {
        while await Ticker.sleep(about: Self.zoneInterval) {
            let standings = await mailboxes.withGroups { multi in
                var standings: [GroupID: ZoneStanding] = [:]
                for group in self.stores.keys { standings[group] = multi.zoneStanding(of: group) }
                return standings
            }
            guard let standings else { return }
            zoneBoard.withLock { $0 = standings }
        }
    }

    /// docs/operations/zones.md, "What to watch".
    var zoneMetrics: [MetricLine] {
        let standings = zoneStandings
        func line(
            _ name: String, _ help: String, byLeaders: Bool = false, _ value: (ZoneStanding) -> Int
        ) -> MetricLine {
            var line = MetricLine(name: name, help: help, type: "gauge", samples: [])
            for keyspace in stores.keyspaces {
                guard let standing = standings[keyspace.group],
                    !byLeaders || board.status(of: keyspace.group)?.role == .leader
                else { continue }
                line.samples.append(
                    (labels: "keyspace=\"\(keyspace)\"", value: "\(value(standing))"))
            }
            return line
        }
        return [
            line(
                "spine_zones_required",
                "Zones that must store a write before it is acknowledged; 0 if any majority is enough."
            ) { $0.rule.zonesNeeded },
            // Two members that lead nothing may have nothing to say to each other for long.
            line(
                "spine_zone_rule_met",
                "On the leader, 1 while voters in the required number of zones respond. At 0, "
                    + "writes wait unless the rule is overridden.", byLeaders: true
            ) { $0.isMet ? 1 : 0 },
            line(
                "spine_zone_rule_overridden",
                "1 while an operator has overridden the zone rule."
            ) { $0.rule.isOverridden ? 1 : 0 },
        ]
    }
}
