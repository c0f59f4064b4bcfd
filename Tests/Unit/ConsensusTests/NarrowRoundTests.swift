import Consensus
import Primitives
import Testing

/// A leader's read round goes to only a quorum.
@Suite struct NarrowRoundTests {
    /// Replica 1 leads, and the lowest followers have confirmed its first round.
    func cluster(_ voters: Int) -> Cluster {
        let cluster = Cluster(voters, settings: RaftSettings(heartbeatTicks: 4))
        cluster.elect(1)
        cluster.read(1, at: 1)
        cluster.settle()
        cluster.sent = []
        return cluster
    }

    @Test(arguments: [(2, 1), (3, 1), (4, 2), (5, 2)])
    func aRoundGoesToAQuorum(voters: Int, followers: Int) {
        let cluster = cluster(voters)
        cluster.read(2, at: 1)
        cluster.settle()
        #expect(cluster[1].readsReady.map(\.token) == [1, 2])
        #expect(cluster.sent.count == 2 * followers)
    }

    @Test(arguments: [(3, 1), (5, 0)])
    func oneRoundGoesToACompanionThatIsEnough(voters: Int, heartbeats: Int) {
        let cluster = cluster(voters)
        let companion: ReplicaID = cluster[voters].id
        cluster.checker.asks(2, cluster[1])
        cluster.event(1) { $0.readRequested(2, companion: companion) }
        cluster.settle()
        cluster.read(3, at: 1)
        cluster.settle()
        #expect(cluster[1].readsReady.map(\.token) == [1, 2, 3])
        #expect(ReadIndexTests.heartbeats(in: cluster, to: voters).count == heartbeats)
        #expect(ReadIndexTests.heartbeats(in: cluster, to: 2).count == 2 - heartbeats)
        #expect(cluster.checker.violations == [])
    }

    @Test func aCompanionThatIsCutOffConfirmsNothing() {
        let cluster = cluster(3)
        let companion: ReplicaID = cluster[3].id
        cluster.isolate(3)
        cluster.checker.asks(2, cluster[1])
        cluster.event(1) { $0.readRequested(2, companion: companion) }
        cluster.settle()
        #expect(cluster[1].readsReady.map(\.token) == [1])
        cluster.tick(1)
        cluster.settle()
        #expect(cluster[1].readsReady.map(\.token) == [1, 2])
    }

    @Test func aStalledFollowerDelaysOneRoundByOneTick() {
        let cluster = cluster(3)
        cluster.isolate(2)
        cluster.read(2, at: 1)
        cluster.settle()
        #expect(cluster[1].readsReady.map(\.token) == [1])
        #expect(cluster.raft(1).quietTicks(lostNodes: []) == 0)
        cluster.tick(1)
        cluster.settle()
        cluster.read(3, at: 1)
        cluster.settle()
        #expect(cluster[1].readsReady.map(\.token) == [1, 2, 3])
        #expect(cluster.checker.violations == [])
    }

    @Test(arguments: [(1_999_999, 1), (2_000_000, 3)] as [(UInt64, Int)])
    func aReadWidensAnOverdueRound(nanoseconds: UInt64, ready: Int) {
        let cluster = cluster(3)
        cluster.isolate(2)
        let start: UInt64 = 1 << 50
        for (token, time) in [(UInt64(2), start), (3, start + nanoseconds)] {
            cluster.checker.asks(token, cluster[1])
            cluster.event(1) { $0.readRequested(token, now: MonotonicTime(nanoseconds: time)) }
        }
        cluster.settle()
        #expect(cluster[1].readsReady.count == ready)
    }

    @Test func theOtherFollowerStillGetsHeartbeats() {
        let cluster = cluster(3)
        for token in 2...41 as ClosedRange<UInt64> {
            cluster.read(token, at: 1)
            cluster.settle()
            cluster.tickAll()
        }
        #expect(
            ReadIndexTests.heartbeats(in: cluster, to: 3).map(\.round)
                == Array(repeating: 0, count: 10))
        #expect(cluster.leaders == [1])
    }

    @Test func aRoundBesideAnAppendCausesNoEmptyAppend() {
        let cluster = cluster(3)
        cluster.propose("a", at: 1)
        cluster.read(2, at: 1)
        cluster.settle()
        #expect(cluster.sent { if case .appendRequest = $0 { true } else { false } }.count == 2)
    }
}
