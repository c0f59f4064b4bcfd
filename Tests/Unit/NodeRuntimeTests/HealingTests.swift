import Primitives
import Testing

@testable import MultiRaft

@Suite struct HealingTests {
    private static let large: UInt64 = 100 << 20

    @Test(arguments: [ReplicaHealth.full, .hung, .looping, .slow, .unreachable])
    func anUnhealthyMembersReplicaIsRebuiltAfterTheDelay(health: ReplicaHealth) {
        var cluster = HealingCluster(zones: "abca", groups: [[1, 2, 3]])
        cluster.set(health, 1)
        cluster.plan(after: 4)
        #expect(cluster.nodes(.joining) == [[]] && cluster.stalls == [.delay])
        cluster.plan(after: 1)
        #expect(cluster.nodes(.joining) == [[4]] && cluster.stalls == [])
    }

    @Test func aReplicaThatStaysBehindIsRebuiltAlone() {
        var cluster = HealingCluster(zones: "abca", groups: [[1, 2, 3], [1, 2, 3]])
        cluster.seen.health.nodes[NodeID(1)] = NodeHealth(replicas: [
            cluster.seen.placements[1].group: .behind
        ])
        cluster.plan()
        cluster.plan(after: 64)
        #expect(cluster.nodes(.joining) == [[], []])
        cluster.plan(after: 1)
        #expect(cluster.nodes(.joining) == [[], [4]] && cluster.tracker.progress.copying == 1)
    }

    @Test func smallGroupsAreCopiedManyAtATime() {
        var cluster = HealingCluster(zones: "abca", groups: Array(repeating: [1, 2, 3], count: 96))
        cluster.set(.unreachable, 1)
        cluster.plan(after: 5)
        #expect(
            cluster.tracker.progress.copying == 32 && cluster.tracker.progress.secondsLeft == nil)
        cluster.finishChanges()
        cluster.plan(after: 3)
        let progress = cluster.tracker.progress
        #expect(
            [progress.done, progress.left, progress.copying] == [32, 64, 32]
                && progress.secondsLeft == 6)
    }

    @Test func theGroupAtGreatestRiskGoesFirst() {
        var cluster = HealingCluster(
            zones: "abcbca", groups: [[1, 2, 3, 4, 5], [1, 2, 3]], bytes: Self.large)
        cluster.set(.unreachable, 1)
        cluster.plan(after: 5)
        #expect(cluster.nodes(.joining) == [[], [6]])
    }

    @Test func aGroupWithoutAMajorityHoldsUpNoOther() {
        var cluster = HealingCluster(
            zones: "abcab", groups: [[1, 5, 3], [1, 2, 3]], bytes: Self.large)
        cluster.seen.membership.set(.leaving, of: NodeID(1))
        cluster.set(.unreachable, 1)
        cluster.plan()
        #expect(cluster.nodes(.joining) == [[4], []])
        cluster.set(.unreachable, 5)
        cluster.plan()
        #expect(cluster.nodes(.joining)[1] == [4] && cluster.stalls == [.noMajority])
        cluster.plan(after: 160)
        #expect(cluster.nodes(.leaving)[0] == [4])
        let stranded = cluster.seen.membership.stranded(
            placements: cluster.seen.placements, running: cluster.seen.health.healthy)
        #expect(stranded == [NodeID(1)])
    }

    @Test func aStuckCopyIsTriedElsewhereWithMoreTime() {
        var cluster = HealingCluster(zones: "abcaa", groups: [[1, 2, 3]])
        cluster.set(.unreachable, 1)
        cluster.plan(after: 5)
        cluster.plan(after: 59)
        #expect(cluster.nodes(.joining) == [[4]])
        cluster.plan(after: 1)
        #expect(cluster.nodes(.leaving) == [[4]] && cluster.stalls == [.copyFailed])
        cluster.finishChanges()
        cluster.plan()
        cluster.plan(after: 119)
        #expect(cluster.nodes(.joining) == [[5]])
    }

    @Test func aStallNamesItsReason() {
        var cluster = HealingCluster(zones: "abca", groups: [[1, 2, 3]])
        cluster.set(.full, 1, 4)
        #expect(cluster.stalls == [.noSpace])
        cluster.set(.hung, 4)
        #expect(cluster.stalls == [.noTarget])
        cluster.seen.membership.autopilotSeconds = nil
        cluster.plan()
        #expect(cluster.stalls == [.autopilotOff])
        cluster.seen.membership.zonePolicy.zonesMin = 3
        cluster.set(.hung, 1)
        #expect(cluster.stalls == [.zoneRule])
    }

    @Test func aDrainEmptiesASickMemberAndIsRefusedBesideOne() {
        var cluster = HealingCluster(zones: "abca", groups: [[1, 2, 3]])
        cluster.seen.membership.members[0].isDrained = true
        cluster.set(.hung, 2)
        let blocked = cluster.tracker.planner(cluster.seen).drainedReplicas().map(\.blocksDrain)
        #expect(blocked == [true])
        cluster.set(.healthy, 2)
        cluster.set(.hung, 1)
        cluster.plan()
        #expect(cluster.nodes(.joining) == [[4]])
    }

    @Test func fiveReplicasSpreadUntilNoZoneHasAMajority() {
        var cluster = HealingCluster(zones: "aaabcb", groups: [[1, 2, 3, 4, 5]])
        cluster.plan()
        cluster.finishChanges()
        #expect(cluster.safety.groups[0].safety.neededZones == [])
    }

    @Test func aLowerCountGivesUpAReplicaThatHasFailedSinceItWasChosen() throws {
        var cluster = HealingCluster(zones: "abc", groups: [[1, 2, 3]])
        cluster.seen.placements[0].replicasWanted = 1
        cluster.plan()
        let kept = cluster.nodes(.serving)[0][0]
        #expect(cluster.recorded(voters: [1, 2, 3]) == nil)
        cluster.set(.unreachable, kept)
        cluster.seen.placements[0] = try #require(cluster.recorded(voters: [1, 2, 3]))
        #expect(cluster.nodes(.serving)[0].count == 1 && cluster.nodes(.leaving)[0].contains(kept))
        // The write came late: another leader had finished the change.
        let corrected = try #require(cluster.recorded(voters: [kept]))
        #expect(corrected.nodes(.serving) == [NodeID(kept)] && corrected.nodes(.retired).count == 2)
    }

    @Test func aMemberThatAKeyspaceNeedsIsNotRemoved() {
        let seen = HealingCluster(zones: "abc", groups: [[1, 2, 3]]).seen
        var next = seen.membership
        next.set(.leaving, of: NodeID(1))
        #expect(throws: MembershipRefusal.maintenance(.neededReplica(keyspace: "k0"))) {
            try next.checkOnlyReplicas(
                since: seen.membership, placements: seen.placements,
                running: [NodeID(1), NodeID(2)])
        }
    }
}
