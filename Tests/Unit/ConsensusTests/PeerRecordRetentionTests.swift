import Consensus
import Primitives
import Testing

/// A peer's record is kept when no configuration in the log names the peer any more.
@Suite struct PeerRecordRetentionTests {
    private let settings = RaftSettings(
        heartbeatTicks: 2, entriesKept: 0, entriesKeptForFollowers: 0, truncationBatch: 1)

    private func storedIncarnation(of peer: Int, at id: Int, in cluster: Cluster) -> UInt64? {
        cluster[id].disk.peers.first { $0.replica == cluster[peer].id }?.incarnation
    }

    /// The leader still replicates to a removed member, and records what that member acknowledges.
    @Test func theRecordOfALeavingMemberSurvivesLogTruncation() {
        let cluster = Cluster(4, settings: settings, registers: true)
        cluster.elect(1)
        cluster.change(cluster.removal(4), at: 1)
        cluster.settle()
        for round in 1...4 {
            cluster.persist(1)
            cluster.tickAll(times: settings.heartbeatTicks)
            cluster.propose("write \(round)", at: 1)
            cluster.settle()
            #expect(storedIncarnation(of: 4, at: 1, in: cluster) == 1, "round \(round)")
        }
        #expect(cluster.raft(1).firstIndex > cluster.raft(1).configurationIndex)
        #expect(cluster.checker.violations == [])
    }

    /// The member has been told that its start is registered, and does not register it again.
    @Test func theRecordOfAMemberSurvivesTheRollbackOfItsAddition() {
        let cluster = Cluster(3, settings: settings, registers: true)
        cluster.elect(1)
        cluster.settle()
        cluster.isolate(2)
        cluster.isolate(3)
        let added = cluster.join()
        cluster.change(cluster.learner(added), at: 1)
        for _ in 0..<2 * settings.heartbeatTicks {
            cluster.tick(1)
            cluster.tick(added)
            cluster.settle()
        }
        #expect(storedIncarnation(of: added, at: 1, in: cluster) == 1)

        cluster.heal()
        cluster.isolate(1)
        cluster.isolate(added)
        cluster.elect(2)
        cluster.heal()
        cluster.isolate(added)
        for round in 1...4 {
            cluster.tickAll(times: settings.heartbeatTicks)
            cluster.propose("write \(round)", at: 2)
            cluster.settle()
        }
        #expect(cluster.learners(at: 1) == [])
        #expect(cluster.commands(at: 1).count == 4)
        #expect(cluster.checker.violations == [])
    }
}
