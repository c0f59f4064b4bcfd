import Consensus
import Primitives
import Testing

/// A replica stops leading and campaigning as soon as it knows that its removal is committed.
@Suite struct CommittedRemovalTests {
    @Test(arguments: [false, true])
    func aLeaderStepsDownAlthoughAZoneRuleChangeIsStillUncommitted(isDemoted: Bool) {
        let cluster = Cluster(3, members: Cluster.members([1, 2, 3], zones: [1, 2, 3]))
        cluster.elect(1)
        cluster.settle()
        cluster.change(isDemoted ? cluster.learner(1, zone: 1) : cluster.removal(1), at: 1)
        let removal = cluster.raft(1).configurationIndex
        #expect(cluster.change(.setZoneRule(ZoneRule(zonesMin: 2)), at: 1).refusal == nil)
        cluster.settle { message in
            guard case .appendRequest(let request) = message.kind else { return false }
            return request.entries.contains { $0.index > removal }
        }
        #expect(cluster.raft(1).commitIndex == removal)
        #expect(cluster.raft(1).configurationIndex > removal)
        #expect(cluster.raft(1).role == .follower)

        cluster.elect(2)
        cluster.propose("after", at: 2)
        cluster.settle()
        #expect(cluster.commands(at: 3) == ["after"])
        #expect(cluster.checker.violations == [])
    }

    @Test func aCandidateWithdrawsWhenASnapshotShowsThatItsRemovalIsCommitted() {
        let cluster = Cluster(3)
        cluster.elect(1)
        cluster.settle()
        cluster.change(cluster.removal(1), at: 1)
        cluster.settle()
        let removal = cluster.raft(1).configurationIndex
        // The commit index was not on disk yet.
        cluster.crash(1)
        cluster.start(1)
        #expect(cluster.raft(1).commitIndex < removal)
        cluster.tick(1, times: 2 * cluster.settings.electionTimeoutTicks)
        cluster.network = []
        #expect(cluster.raft(1).role == .preCandidate)

        cluster.deliver(
            RaftMessage(
                group: .defaultKeyspace, from: ReplicaID(2), to: ReplicaID(1),
                term: cluster.raft(1).term,
                kind: .snapshotNeeded(minIndex: removal, sources: [ReplicaID(2)])))
        cluster.settle()
        #expect(cluster.raft(1).commitIndex == removal)
        #expect(cluster.raft(1).role == .follower)
        #expect(cluster.checker.violations == [])
    }
}
