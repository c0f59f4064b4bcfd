import Consensus
import Primitives
import Testing

/// A running replica whose state turns out to be wrong: another's takes its place, and consensus goes on
/// meanwhile.
@Suite struct DistrustedStateTests {
    private static let settings = SnapshotTests.settings

    private static func cluster(_ count: Int = 3) -> Cluster {
        let cluster = Cluster(count, settings: settings)
        cluster.elect(1)
        SnapshotTests.write(5, to: cluster)
        cluster.sent = []
        return cluster
    }

    private static func distrust(_ id: Int, in cluster: Cluster) {
        cluster[id].snapshots.isDistrusted = true
        cluster.event(id) { $0.stateDistrusted() }
    }

    /// The log still holds all that the others have, and nothing new happens.
    @Test func aQuietGroupBringsTheStateBackFromAnother() {
        let cluster = Self.cluster()
        Self.distrust(3, in: cluster)
        cluster.settle()
        #expect(
            SnapshotTests.kinds(cluster) == [
                "1 is asked for one at or above 6", "1 offers 3 one at 6",
            ])
        #expect(cluster.checker.reached["snapshot installed"] == 1)
        #expect(!cluster[3].snapshots.isDistrusted)
        SnapshotTests.write(2, to: cluster)
        #expect(cluster.commands(at: 3) == cluster.commands(at: 1))
        #expect(cluster.checker.violations == [])
    }

    @Test func nothingIsHandedOutBeforeTheOtherStateIsThere() {
        let cluster = Self.cluster()
        for id in 1...2 { cluster[id].snapshots.isStuck = true }
        Self.distrust(3, in: cluster)
        SnapshotTests.write(4, to: cluster)
        cluster.tickAll(times: 4)
        // It acknowledges, and applies nothing.
        #expect(cluster.raft(3).durableIndex == cluster.raft(1).lastIndex)
        #expect(cluster.commands(at: 3).count == 5)
        // What it had said to be committed was read from its state: it must not go back behind it.
        #expect(cluster.raft(3).handedIndex == LogIndex(6))
        for id in 1...2 { cluster[id].snapshots.isStuck = false }
        cluster.settle()
        cluster.tickAll(times: 2)
        #expect(cluster.commands(at: 3) == cluster.commands(at: 1))
        #expect(cluster.checker.violations == [])
    }

    @Test func aLeaderGoesOnLeadingAndTakesItsStateFromAFollower() {
        let cluster = Self.cluster()
        Self.distrust(1, in: cluster)
        SnapshotTests.write(3, to: cluster)
        cluster.tickAll(times: 2 * Self.settings.electionTimeoutTicks)
        #expect(cluster.leaders == [1])
        #expect(cluster.checker.reached["snapshot installed"] == 1)
        #expect(cluster.commands(at: 1) == cluster.commands(at: 2))
        #expect(cluster.commands(at: 1).count == 8)
        #expect(cluster.checker.violations == [])
    }

    /// The log alone would make the same state of the same damage.
    @Test func aRestartGoesOnLookingForAnotherState() {
        let cluster = Self.cluster()
        cluster[3].durablyApplied = 6
        cluster[1].snapshots.isStuck = true
        cluster[2].snapshots.isStuck = true
        Self.distrust(3, in: cluster)
        cluster.settle()
        cluster.crash(3)
        cluster.start(3)
        cluster.settle()
        #expect(cluster.checker.reached["snapshot installed"] == nil)
        cluster[1].snapshots.isStuck = false
        cluster[2].snapshots.isStuck = false
        cluster.tickAll(times: Self.settings.electionTimeoutTicks)
        #expect(cluster.checker.reached["snapshot installed"] == 1)
        #expect(cluster.commands(at: 3) == cluster.commands(at: 1))
        #expect(cluster.checker.violations == [])
    }

    @Test func anOperatorHearsOfItWhenNobodyHasAnother() {
        let cluster = Self.cluster()
        for id in 2...3 { cluster.crash(id) }
        Self.distrust(1, in: cluster)
        cluster.tickAll(times: 3 * Self.settings.electionTimeoutTicks + 2)
        #expect(cluster[1].alarms == [.raised(.stateMissing)])
        #expect(cluster.checker.violations == [])
    }
}
