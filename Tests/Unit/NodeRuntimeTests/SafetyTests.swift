import Consensus
import MultiRaft
import Primitives
import StoreAPI
import Testing

@Suite struct SafetyTests {
    private typealias Voter = GroupSafety.Voter

    /// By the definition: some subset of the healthy voters that are left outnumbers the rest, and spans the zones.
    private func commits(_ voters: [Voter], zones: Int, lost: Set<NodeID>) -> Bool {
        (0..<1 << voters.count).contains { (bits: Int) in
            guard 2 * bits.nonzeroBitCount > voters.count else { return false }
            let quorum = voters.indices.filter { bits >> $0 & 1 == 1 }.map { voters[$0] }
            return quorum.allSatisfy { $0.health == .healthy && !lost.contains($0.node) }
                && (zones < 2 || Set(quorum.map(\.zone)).subtracting([.unknown]).count >= zones)
        }
    }

    @Test func theAnswerAgreesWithBruteForce() {
        var generator = SeededGenerator(seed: 58)
        func draw(_ range: ClosedRange<Int>) -> Int { Int.random(in: range, using: &generator) }
        let states = ReplicaHealth.allCases
        for _ in 0..<200 {
            let voters = (1...draw(1...6)).map {
                Voter(
                    NodeID(UInt64($0)), zone: ZoneID(UInt64(draw(0...3))),
                    draw(0...3) > 0 ? .healthy : states[draw(0...states.count - 1)])
            }
            let (zones, nodes) = (draw(0...3), voters.map(\.node))
            let safety = GroupSafety(voters: voters, zonesRequired: zones)
            let isAvailable = commits(voters, zones: zones, lost: [])
            let wrong = (0..<1 << nodes.count).filter { (bits: Int) in
                let lost = Set(nodes.indices.filter { bits >> $0 & 1 == 1 }.map { nodes[$0] })
                return safety.survives(losing: lost) != commits(voters, zones: zones, lost: lost)
            }
            let members = nodes.filter { isAvailable && !commits(voters, zones: zones, lost: [$0]) }
            let needed = Set(voters.map(\.zone)).subtracting([.unknown]).sorted().filter { zone in
                let lost = voters.filter { $0.zone == zone || $0.zone == .unknown }.map(\.node)
                return isAvailable && !commits(voters, zones: zones, lost: Set(lost))
            }
            #expect(wrong.isEmpty && safety.isAvailable == isAvailable, "\(safety)")
            #expect(safety.neededMembers == members && safety.neededZones == needed, "\(safety)")
        }
    }

    @Test func threeOfFiveReplicasInOneZoneNeedThatZone() {
        let cluster = HealingCluster(zones: "aaabc", groups: [[1, 2, 3, 4, 5]])
        #expect(cluster.safety.groups[0].safety.neededZones == [ZoneID(naming: "a")])
        #expect(cluster.safety.stopped(byLosing: [NodeID(1), NodeID(2)]).isEmpty)
        // The automatic zone rule needs a second zone.
        #expect(cluster.safety.stopped(byLosing: [NodeID(4), NodeID(5)]).map(\.name) == ["k0"])
    }

    @Test func aVoterThatIsLeavingMayStillBeNeeded() {
        var cluster = HealingCluster(zones: "aa", groups: [[1, 2]])
        cluster.seen.placements[0].replicas[1].state = .leaving
        #expect(cluster.safety.groups[0].safety.neededMembers == [NodeID(1), NodeID(2)])
        cluster.set(.unreachable, 2)
        func isAvailable(at index: UInt64, outgoing: [UInt64], from node: UInt64) -> Bool {
            let report = VotersInForce(
                group: cluster.seen.placements[0].group, index: LogIndex(index),
                incoming: [NodeID(1)], outgoing: outgoing.map { NodeID($0) })
            cluster.seen.health.adopt([NodeID(node): [report]])
            return cluster.safety.groups[0].safety.isAvailable
        }
        #expect(!isAvailable(at: 7, outgoing: [1, 2], from: 1))
        #expect(!isAvailable(at: 8, outgoing: [], from: 2), "an unreachable member's report")
        #expect(isAvailable(at: 8, outgoing: [], from: 1))
        #expect(isAvailable(at: 7, outgoing: [1, 2], from: 1), "an older report")
    }

    /// Each row is a second, node 1's applied index, node 2's commit and applied index, and node 2's health then.
    private func watch(_ rows: [(Int, UInt64, UInt64, UInt64, ReplicaHealth)]) -> NodeHealth {
        var watch = ProgressWatch()
        for (second, ahead, commit, applied, expected) in rows {
            watch.observe(
                [
                    NodeID(1): [
                        .system: .init(
                            commit: LogIndex(max(ahead, commit)), applied: LogIndex(ahead))
                    ],
                    NodeID(2): [
                        .system: .init(commit: LogIndex(commit), applied: LogIndex(applied))
                    ],
                ], placements: [], at: .seconds(second))
            #expect(
                watch.health(of: NodeID(2), reported: .healthy)[.system] == expected,
                "at \(second) s")
            #expect(watch.health(of: NodeID(1), reported: .healthy) == NodeHealth())
        }
        return watch.health(of: NodeID(2), reported: .healthy)
    }

    @Test func aMemberThatAppliesNothingIsBehindInItsBusyGroups() {
        let health = watch([
            (0, 5, 5, 5, .healthy), (100, 9, 9, 5, .healthy), (109, 9, 9, 5, .healthy),
            (110, 9, 9, 5, .behind),
        ])
        #expect(health[GroupID(1)] == .healthy)
    }

    @Test func aReplicaIsBehindUntilItKeepsUpAgain() {
        let health = watch([
            (0, 50, 5, 5, .healthy), (10, 90, 5, 5, .behind), (11, 95, 60, 60, .behind),
            (12, 99, 95, 95, .healthy),
        ])
        #expect(health == NodeHealth())
    }

    @Test func anEntryThatIsSlowEverywhereMakesNoReplicaUnhealthy() {
        #expect(watch([(0, 5, 6, 5, .healthy), (60, 5, 6, 5, .healthy)]) == NodeHealth())
    }

    @Test func aReplicaThatIsNeverOpenedIsBehind() {
        let placements = HealingCluster(zones: "ab", groups: [[1, 2]]).seen.placements
        let group = placements[0].group
        var watch = ProgressWatch()
        for second in [0, 10] {
            watch.observe(
                [
                    NodeID(1): [group: .init(commit: LogIndex(1), applied: LogIndex(1))],
                    NodeID(2): [:],
                ],
                placements: placements, at: .seconds(second))
        }
        #expect(
            watch.health(of: NodeID(2), reported: .healthy)
                == NodeHealth(replicas: [group: .behind]))
    }
}
