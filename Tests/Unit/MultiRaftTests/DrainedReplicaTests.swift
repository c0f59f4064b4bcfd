import Primitives
import Testing

@testable import MultiRaft

@Suite struct DrainedReplicaTests {
    /// Nodes are numbered from 1, and `zones` has a letter for each.
    private func outlook(
        zones: String, replicas: [UInt64], drained: Set<UInt64>, down: Set<UInt64> = []
    ) -> [String] {
        let nodes = zip(UInt64(1)..., zones.utf8).map { id, zone in
            PlacementPlanner.Node(
                NodeID(id), zone: ZoneID(UInt64(zone)),
                drained.contains(id) ? .drained : down.contains(id) ? .down : .available)
        }
        let placement = Placement(
            name: "k", group: GroupID(1 << 31), on: replicas.map { NodeID($0) }, revision: 1)
        return PlacementPlanner(nodes: nodes, placements: [placement])
            .drainedReplicas()
            .map {
                ($0.obstacle.map { "\($0)" } ?? "moves")
                    + ($0.isNeededForMajority ? ", needed" : "")
            }
    }

    @Test func aReplicaMovesOnlyToAFreeNodeThatKeepsItsZones() {
        #expect(outlook(zones: "abca", replicas: [1, 2, 3], drained: [1]) == ["moves"])
        #expect(outlook(zones: "abc", replicas: [1, 2, 3], drained: [1]) == ["noTarget"])
        #expect(outlook(zones: "abcb", replicas: [1, 2, 3], drained: [1]) == ["zoneLoss"])
        #expect(outlook(zones: "abc", replicas: [1], drained: [1]) == ["moves, needed"])
    }

    @Test func twoReplicasDoNotCountOnTheSameTarget() {
        #expect(
            outlook(zones: "aaba", replicas: [1, 2, 3], drained: [1, 2]) == [
                "moves, needed", "noTarget, needed",
            ])
    }

    @Test func aDegradedKeyspaceNeedsItsReplicaAndALostOneDoesNot() {
        #expect(
            outlook(zones: "abca", replicas: [1, 2, 3], drained: [1], down: [2]) == [
                "degraded, needed"
            ])
        #expect(
            outlook(zones: "abca", replicas: [1, 2, 3], drained: [1], down: [2, 3]) == ["degraded"])
    }
}
