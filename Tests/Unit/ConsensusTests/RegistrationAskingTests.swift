import Consensus
import Primitives
import Testing

/// Whom a starting replica asks, and whose word is enough (`ConfigurationsHeard`).
@Suite struct RegistrationAskingTests {
    /// Of 3, 4, 5 and 6, the voter 6 has left at entry 10 with the help of 4 and 5. Then 4 appended the
    /// removal of 5 at 11, alone; 3 was elected in term 2 by 5, and has forgotten it.
    private func rolledBack() throws -> StartingReplica {
        let replica = try StartingReplica(
            3, [(0, voters(3, 4, 5, 6))], lastIndex: 9, committed: 5)
        #expect(replica.asked == [4, 5, 6])
        return replica
    }

    private let told = known(asOf: 10, (10, voters(3, 4, 5)), (11, voters(3, 4)))

    /// 3 and 4 are a majority of each configuration that 4 knows: 5 must have had its chance all the same.
    @Test func whoeverRemembersHasAnElectionTimeoutToSayIt() throws {
        var replica = try rolledBack()
        replica.tick(times: 9)
        replica.hears(.registered(behind: nil, told), from: 4)
        replica.tick(times: 1)
        #expect(replica.raft.standing == .trusted, "nobody new was heard of since the start")

        replica = try rolledBack()
        replica.hears(.registered(behind: nil, told), from: 4)
        replica.tick(times: 9)
        #expect(replica.raft.standing == .registering)
        let vote = VoteRequest(lastIndex: LogIndex(11), lastTerm: Term(1))
        replica.hears(.voteRequest(vote), from: 4, term: 2)
        #expect(!replica.hasVoted)
        let record = PeerRecord(
            replica: ReplicaID(3), incarnation: 6, start: 60, term: Term(2), lastIndex: .zero,
            lastTerm: .zero)
        replica.hears(.quarantined(record), from: 5)
        #expect(replica.quarantined == .behindRecord(of: ReplicaID(5), record))
        #expect(!replica.hasVoted)
    }

    @Test func whoIsHeardOfIsAskedAtOnceAndWaitedFor() throws {
        var replica = try StartingReplica(3, [(0, voters(1, 2, 3))], lastIndex: 9, committed: 5)
        replica.tick(times: 9)
        replica.sent = []
        replica.hears(
            .registered(
                behind: nil, known(asOf: 20, (15, voters(3, 7, 8)), (21, voters(3, 7, 8, 9)))),
            from: 1)
        #expect(replica.asked == [7, 8, 9])
        replica.hears(.registered(behind: nil, known(asOf: 20, (15, voters(3, 7, 8)))), from: 7)
        replica.tick(times: 9)
        #expect(replica.raft.standing == .registering)
        replica.tick(times: 1)
        #expect(replica.raft.standing == .trusted)
    }

    @Test func allWhoAreHeardOfHaveAnsweredAndNobodyIsWaitedFor() throws {
        var replica = try StartingReplica(3, [(0, voters(1, 2, 3))], lastIndex: 9, committed: 5)
        let known = known(asOf: 5, (0, voters(1, 2, 3)))
        replica.hears(.registered(behind: nil, known), from: 1)
        #expect(replica.raft.standing == .registering)
        replica.hears(.registered(behind: nil, known), from: 2)
        #expect(replica.raft.standing == .trusted)
    }

    /// What is committed makes the configurations before it history: their voters prove nothing.
    @Test func theVotersOfAFormerConfigurationAreNotEnough() throws {
        var replica = try StartingReplica(3, [(0, voters(1, 2, 3))], lastIndex: 9, committed: 5)
        replica.hears(.registered(behind: nil, known(asOf: 5, (0, voters(1, 2, 3)))), from: 1)
        replica.hears(.registered(behind: nil, known(asOf: 20, (15, voters(3, 7, 8)))), from: 2)
        replica.tick(times: 50)
        #expect(replica.raft.standing == .registering)
        replica.hears(.registered(behind: nil, known(asOf: 20, (15, voters(3, 7, 8)))), from: 8)
        #expect(replica.raft.standing == .trusted)
    }

    /// After a loss of power nobody need know that the last configuration is committed. The voters of
    /// the one before may be gone, and so may those that a change named which was never committed.
    @Test(arguments: [[1, 2], [7, 8]] as [[UInt64]])
    func aMajorityOfAnyConfigurationThatMayBeInForceIsEnough(answering: [UInt64]) throws {
        let log: [(UInt64, Configuration)] = [(0, voters(1, 2, 3)), (9, voters(3, 7, 8))]
        var replica = try StartingReplica(
            3, [log[0], (8, joint([3, 7, 8], from: [1, 2, 3])), log[1]], lastIndex: 9, committed: 5)
        for peer in answering {
            replica.hears(.registered(behind: nil, known(asOf: 5, log[0])), from: peer)
        }
        replica.tick(times: 9)
        #expect(replica.raft.standing == .registering)
        replica.tick(times: 1)
        #expect(replica.raft.standing == .trusted)
    }

    private func joint(_ incoming: [UInt64], from outgoing: [UInt64]) -> Configuration {
        Configuration(
            voters: JointConfiguration(
                incoming: incoming.map(ReplicaID.init), outgoing: outgoing.map(ReplicaID.init)))
    }

    /// By its disk 3 is a learner. It has voted since, and 4, which leads no more, cannot know.
    @Test func theWordOfOneLeaderIsNotEnoughForALearner() throws {
        var replica = try StartingReplica(
            3, [(0, voters(4, 5, 6, learners: [3]))], lastIndex: 9, committed: 5)
        replica.hears(.heartbeat(Heartbeat(commitIndex: LogIndex(5), round: 1)), from: 4)
        let known4 = known(asOf: 9, (0, voters(4, 5, 6, learners: [3])))
        replica.hears(.registered(behind: nil, known4), from: 4)
        replica.tick(times: 5)
        #expect(replica.raft.standing == .registering)
        replica.hears(.startedTwice, from: 6)
        #expect(replica.quarantined == .startedTwice(of: ReplicaID(6)))
    }

    /// An address book need not name its replica, and may be old.
    @Test func aJoinerLearnsFromItsLeaderWhomToAsk() throws {
        var replica = try StartingReplica(9, [(0, voters(1, 2, 3))], lastIndex: 0, committed: 0)
        replica.hears(.heartbeat(Heartbeat(commitIndex: .zero, round: 1)), from: 4)
        let known4 = known(asOf: 20, (15, voters(4, 5, 6)), (21, voters(4, 5, 6, 9)))
        replica.tick(times: 2)
        #expect(replica.asked == [1, 2, 3, 4])
        replica.hears(.registered(behind: nil, known4), from: 4)
        #expect(replica.asked == [1, 2, 3, 4, 5, 6])
        replica.tick(times: 30)
        #expect(replica.raft.standing == .registering)
        replica.hears(.registered(behind: nil, known4), from: 5)
        #expect(replica.raft.standing == .trusted)
    }

    /// Whoever is quarantined may have forgotten what it should have remembered.
    @Test func theAnswerOfAReplicaInQuarantineCountsNoMore() throws {
        var replica = try StartingReplica(3, [(0, voters(1, 2, 3))], lastIndex: 9, committed: 5)
        let known = known(asOf: 5, (0, voters(1, 2, 3)))
        replica.hears(.registered(behind: nil, known), from: 1)
        var notice = Registration(
            incarnation: 4, start: 40, term: Term(1), lastIndex: LogIndex(9), lastTerm: Term(1))
        notice.isQuarantined = true
        replica.hears(.registration(notice), from: 1)
        replica.tick(times: 30)
        #expect(replica.raft.standing == .registering)
        replica.hears(.registered(behind: nil, known), from: 2)
        #expect(replica.raft.standing == .trusted)
    }

    /// 4 has become a voter and has not heard of it: its address book names three, of whom two are gone
    /// for ever. The third needs its vote.
    @Test func aVoterWhoseLogNamesOthersThatAreGoneIsNotKeptFromVoting() {
        let cluster = Cluster(3, registers: true)
        cluster.elect(3)
        cluster.propose("a", at: 3)
        cluster.settle()
        let (four, five) = (cluster.join(), cluster.join())
        cluster.settle()
        cluster.isolate(four)
        cluster.change(
            cluster.voter(four), cluster.voter(five), cluster.removal(1), cluster.removal(2), at: 3)
        // 5 waits for 4 as long as a start waits for anybody.
        cluster.tickAll(times: 2 * cluster.settings.electionTimeoutTicks)
        #expect(cluster.voters(at: 3) == [3, 4, 5] && cluster.outgoing(at: 3) == [])
        for id in [1, 2, five] { cluster.destroy(id) }
        cluster.crash(3)
        cluster.heal()
        cluster.start(3)
        #expect(cluster.voters(at: four) == [1, 2, 3])
        cluster.tickAll(times: 10 * cluster.settings.electionTimeoutTicks)
        #expect(cluster.leaders == [3])
        cluster.propose("b", at: 3)
        cluster.settle()
        #expect(cluster.commands(at: four) == ["a", "b"])
        #expect(cluster.checker.violations == [])
    }
}
