import Consensus
import Primitives
import Testing

/// The log is shared by all groups of a node: its shell says when it is too long.
@Suite struct TruncationWantedTests {
    private static let settings = RaftSettings(
        heartbeatTicks: 2, entriesKept: .max, entriesKeptForFollowers: .max)

    private func cluster() -> Cluster {
        let cluster = Cluster(3, settings: Self.settings)
        cluster.elect(1)
        SnapshotTests.write(20, to: cluster)
        return cluster
    }

    private func trim(_ cluster: Cluster, _ id: Int, spare: UInt64, surplus: UInt64 = 0) {
        cluster.event(id) {
            $0.truncationWanted(spare: LogIndex(spare), surplus: LogIndex(surplus))
        }
        cluster.settle()
    }

    @Test func theLogGoesAsFarAsTheStateIsDurable() {
        let cluster = cluster()
        trim(cluster, 2, spare: 15)
        #expect(cluster.raft(2).firstIndex == LogIndex(1))
        cluster.persist(2)
        cluster.settle()
        #expect(cluster.raft(2).firstIndex == LogIndex(1), "nobody has said that it is too long")
        trim(cluster, 2, spare: 15)
        #expect(cluster.raft(2).firstIndex == LogIndex(16))
        trim(cluster, 2, spare: 500)
        #expect(cluster.raft(2).firstIndex == cluster.raft(2).appliedIndex.next)
        SnapshotTests.write(3, to: cluster)
        #expect(cluster.commands(at: 2).count == 23)
        #expect(cluster.checker.violations == [])
    }

    @Test func aFollowerThatLivesKeepsWhatItNeedsUpToTheLimit() {
        let cluster = cluster()
        cluster.isolate(3)
        SnapshotTests.write(10, to: cluster)
        cluster.persist(1)
        cluster.settle()
        // Within an election timeout it counts as alive.
        trim(cluster, 1, spare: 28)
        let needed = cluster.raft(3).lastIndex
        #expect(cluster.raft(1).firstIndex <= needed.next)
        trim(cluster, 1, spare: 28, surplus: 25)
        #expect(cluster.raft(1).firstIndex == LogIndex(26))
        #expect(cluster.checker.violations == [])
    }
}
