import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

extension MetricsExporter {
    private static let zoneInterval: Duration = .seconds(2)

    /// Keeps `memberZones` current, because a scrape must not wait for a read. Until the task is cancelled.
    func followZones() async {
        repeat {
            let read = await reads.read(.system, linearizable: false) {
                reader throws(RecordReadFailure) in try MembershipRecords.read(reader)
            }
            if case .success(.success(let records)) = read {
                memberZones.withLock { $0 = records.zones }
            }
        } while (try? await Task.sleep(for: Self.zoneInterval)) != nil
    }

    /// The members and zones, as this member sees them.
    var memberLines: [MetricLine] {
        let membership = prober.roster.current.membership
        let reachable = reachableMembers(of: membership)
        let known = memberZones.withLock { $0 }
        let tolerance = ZoneTolerance(
            voters: membership.voters.map {
                (zone: known[$0.node] ?? .unknown, isReachable: reachable.contains($0.node))
            },
            // The automatic rule counts too: it lapses only once the lost voters are removed.
            zonesRequired: zones.zoneStandings.values.map(\.rule.zonesNeeded).max() ?? 0)
        return [
            MetricLine(
                name: "etcd_server_id", help: "This member's ID, in hexadecimal.", type: "gauge",
                samples: [("server_id=\"\(id)\"", "1")]),
            MetricLine(
                name: "spine_member_reachable",
                help: "1 if the member has responded to this one in the last 10 seconds.",
                type: "gauge",
                samples: membership.members.map {
                    (
                        "server_id=\"\($0.node)\",role=\"\($0.role)\"",
                        reachable.contains($0.node) ? "1" : "0"
                    )
                }),
            MetricLine(
                name: "spine_zones", help: "Availability zones that have a voter.", type: "gauge",
                samples: [("", "\(tolerance.zones)")]),
            MetricLine(
                name: "spine_zone_loss_tolerated",
                help: "1 if the reachable voters could accept writes after losing any one zone.",
                type: "gauge", samples: [("", tolerance.toleratesLoss ? "1" : "0")]),
        ]
    }

    private func reachableMembers(of membership: Membership) -> Set<NodeID> {
        let probed = Set(prober.clock.reports.map(\.member))
        // Release 0.1.0 ignores probes, so at its level an open connection has to do.
        guard prober.level.clusterLevel == .one else { return probed }
        return probed.union(membership.members.map(\.node).filter(prober.transport.reaches))
    }
}
