import Consensus
import Primitives
import Testing

/// Leadership moves away from a replica whose log or state machine has stalled, and stays away.
@Suite struct StallTests {
    private static let timeout = 10

    /// Replica 1 leads, and every replica has applied its first entry.
    private func cluster(
        _ priorities: [UInt8] = [0, 0, 0], hibernationTicks: Int? = nil, registers: Bool = false,
        seed: UInt64 = 1
    ) -> Cluster {
        let cluster = Cluster(
            priorities.count,
            settings: RaftSettings(
                electionTimeoutTicks: Self.timeout, heartbeatTicks: 2,
                hibernationTicks: hibernationTicks, detectsStalls: true),
            seed: seed, registers: registers,
            members: priorities.enumerated().map {
                Member(ReplicaID(UInt64($0.offset + 1)), priority: $0.element)
            })
        cluster.elect(1)
        return cluster
    }

    private func stall(_ part: StalledPart, at id: Int, in cluster: Cluster, _ isStuck: Bool = true)
    {
        switch part {
        case .log: cluster[id].diskIsStuck = isStuck
        case .apply: cluster[id].applyIsStuck = isStuck
        }
    }

    /// Proposes at the leader with each tick, and returns how many proposals were not accepted.
    @discardableResult
    private func write(_ cluster: Cluster, ticks: Int, each: (Int) -> Void = { _ in }) -> Int {
        var refused = 0
        for tick in 0..<ticks {
            let outcome = cluster.leaders.first.map { cluster.propose("w", at: $0) }
            if case .accepted? = outcome {} else { refused += 1 }
            cluster.settle()
            cluster.tickAll()
            each(tick)
        }
        return refused
    }

    @Test(arguments: [StalledPart.log, .apply])
    func aStalledLeaderHandsOverAfterOneElectionTimeout(part: StalledPart) {
        let cluster = cluster()
        stall(part, at: 1, in: cluster)
        write(cluster, ticks: Self.timeout - 1)
        #expect(cluster.leaders == [1])
        write(cluster, ticks: 2)
        #expect(cluster.leaders == [2])
        #expect(cluster[1].alarms == [.raised(.stalled(part))])
        stall(part, at: 1, in: cluster, false)
        cluster.tickAll(times: 5)
        #expect(cluster[1].alarms.last == .lowered(.stalled(part)))
        #expect(cluster.commands(at: 1).count == Self.timeout + 1)
        #expect(cluster.checker.violations == [])
    }

    @Test(arguments: [StalledPart.log, .apply], [nil, 10] as [Int?])
    func aPreferredVoterLeadsAgainOnlyAfterItsStall(part: StalledPart, hibernationTicks: Int?) {
        let cluster = cluster([9, 0, 0], hibernationTicks: hibernationTicks)
        stall(part, at: 1, in: cluster)
        write(cluster, ticks: Self.timeout + 1)
        let term = cluster.raft(2).term
        cluster.tickAll(times: 20 * Self.timeout)
        #expect(write(cluster, ticks: 20 * Self.timeout) == 0)
        #expect(cluster.leaders == [2])
        #expect(cluster.raft(2).term == term)
        // No client writes from here on.
        stall(part, at: 1, in: cluster, false)
        cluster.tickAll(times: 8 * Self.timeout)
        #expect(cluster.leaders == [1])
        #expect(cluster.checker.violations == [])
    }

    @Test func aPreferredVoterWithASlowLogIsNotHandedLeadership() {
        let cluster = cluster([0, 9, 0])
        cluster[2].diskIsStuck = true
        cluster.propose("w", at: 1)
        for tick in 0..<30 * Self.timeout {
            cluster.tickAll()
            if tick % Self.timeout == 5 { cluster.sync(2) }
        }
        #expect(cluster.sent { $0 == .timeoutNow } == [])
    }

    @Test(arguments: [StalledPart.log, .apply], [12, 25, 70])
    func equallySlowReplicasKeepTheirLeader(part: StalledPart, ticksEach: Int) {
        let cluster = cluster()
        let term = cluster.raft(1).term
        for id in cluster.ids { stall(part, at: id, in: cluster) }
        // Each replica completes its work at its own time, the leader last.
        let refused = write(cluster, ticks: 6 * ticksEach) { tick in
            for (id, offset) in [(2, ticksEach / 2), (3, ticksEach * 2 / 3), (1, ticksEach - 1)]
            where tick % ticksEach == offset {
                if part == .log { cluster.sync(id) } else { cluster.apply(id) }
            }
        }
        #expect(refused == 0)
        #expect(cluster.leaders == [1])
        #expect(cluster.raft(1).term == term)
        #expect(cluster[1].alarms.contains(.raised(.stalled(part))))
    }

    @Test(arguments: [1, 2, 3])
    func aLeaderThatTheQuorumNeedsStays(voters: Int) {
        let cluster = cluster(Array(repeating: 0, count: voters))
        if voters == 3 { cluster.crash(3) }
        cluster[1].diskIsStuck = true
        #expect(write(cluster, ticks: 10 * Self.timeout) == 0)
        #expect(cluster.leaders == [1])
    }

    @Test func aStalledLeaderStepsDownForFollowersThatWaitToRegister() {
        let cluster = cluster(registers: true)
        cluster[1].diskIsStuck = true
        for id in [2, 3] {
            cluster.crash(id)
            cluster.start(id)
        }
        write(cluster, ticks: 10 * Self.timeout)
        #expect(cluster.leaders == [2] || cluster.leaders == [3])
        #expect(cluster.checker.violations == [])
    }

    @Test func aStalledFollowerQueuesABoundedNumberOfResponses() {
        let cluster = cluster()
        cluster[3].diskIsStuck = true
        cluster.propose("w", at: 1)
        cluster.tickAll(times: 1_000)
        #expect(cluster[3].queued.count <= 256)
        cluster[3].diskIsStuck = false
        cluster.tickAll(times: 4)
        #expect(cluster.commands(at: 3) == ["w"])
        #expect(!cluster.raft(1).isLagging(ReplicaID(3)))
    }

    @Test(arguments: [StalledPart.log, .apply])
    func aTransferAvoidsAVoterThatLags(part: StalledPart) {
        let cluster = cluster()
        stall(part, at: 2, in: cluster)
        write(cluster, ticks: Self.timeout + 1)
        #expect(cluster.transfer(to: 2, at: 1) == .refused(.ineligible(ReplicaID(2))))
        #expect(cluster.transfer(to: nil, at: 1) == .begun(to: ReplicaID(3)))
    }

    @Test func aTargetWithABacklogDeclinesAndWritesGoOnAtOnce() {
        let cluster = cluster()
        cluster[2].applyIsStuck = true
        let backlog = Int(RaftGroup.applyBacklogMax) + 1
        cluster.propose(Array(repeating: Proposal(command: [1]), count: backlog), at: 1)
        cluster.settle()
        // No heartbeat has told the leader yet.
        #expect(cluster.transfer(to: 2, at: 1) == .begun(to: ReplicaID(2)))
        cluster.settle()
        #expect(cluster[1].transfersEnded == [.timedOut])
        #expect(cluster.leaders == [1])
    }

    @Test func aVoterThatIsBehindLetsAnotherWinTheElection() {
        for seed in 1...10 as ClosedRange<UInt64> {
            let cluster = cluster([9, 9, 0], seed: seed)
            cluster[2].applyIsStuck = true
            write(cluster, ticks: 3)
            let term = cluster.raft(1).term
            cluster.crash(1)
            cluster.tickAll(times: 4 * Self.timeout)
            #expect(cluster.leaders == [3], "seed \(seed)")
            #expect(cluster.raft(3).term == term.next, "seed \(seed)")
        }
    }

    @Test func votersThatAreAllBehindStillElectALeader() {
        let cluster = cluster()
        for id in [2, 3] { cluster[id].applyIsStuck = true }
        write(cluster, ticks: 3)
        cluster.crash(1)
        cluster.tickAll(times: 7 * Self.timeout)
        let leaders = cluster.leaders
        #expect(leaders.count == 1)
        cluster.tickAll(times: 20 * Self.timeout)
        #expect(cluster.leaders == leaders)
    }
}
