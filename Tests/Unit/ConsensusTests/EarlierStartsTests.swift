import Consensus
import Primitives
import Testing

/// "starts that nobody hears may pass by the number of one that is remembered, but its disk then has
/// another start in that place" (`Registration`).
@Suite struct EarlierStartsTests {
    /// Replica 3 comes back as it was before its second start, which 1 and 2 remember and in which
    /// nothing happened that its disk lacks.
    private func rolledBack(unheardStarts: Int) -> Cluster {
        let cluster = Cluster(3, registers: true)
        cluster.elect(1)
        cluster.propose("a", at: 1)
        cluster.settle()
        cluster.tickAll(times: 2)
        cluster.crash(3)
        let image = cluster.image(of: 3)
        cluster.start(3)
        cluster.tickAll(times: 4)
        cluster.restore(image, to: 3)
        start(3, unheard: unheardStarts, cluster)
        return cluster
    }

    private func start(_ id: Int, unheard: Int, _ cluster: Cluster) {
        cluster.isolate(id)
        for _ in 0..<unheard {
            cluster.start(id)
            cluster.settle()
            cluster.crash(id)
        }
        cluster.heal()
        cluster.start(id)
        cluster.tickAll(times: 2)
    }

    @Test(arguments: [0, 1, 2, 16])
    func startsThatNobodyHearsDoNotHideThatADiskWasRolledBack(unheard: Int) {
        let cluster = rolledBack(unheardStarts: unheard)
        #expect(cluster[3].incarnation == UInt64(unheard) + 2)
        guard case .startedTwice? = cluster[3].quarantined.first else {
            Issue.record("\(cluster.raft(3).standing), \(cluster[3].quarantined)")
            return
        }
        #expect(cluster.checker.violations == [])
    }

    @Test func theMemoryOfStartsEnds() {
        let cluster = rolledBack(unheardStarts: Registration.earlierMax + 1)
        #expect(cluster.raft(3).standing == .trusted)
        #expect(cluster.checker.violations == [])
    }

    @Test(arguments: [1, 3, 40])
    func aDiskThatIsWholeMayStartUnheard(unheard: Int) {
        let cluster = Cluster(3, registers: true)
        cluster.elect(1)
        cluster.tickAll(times: 2)
        cluster.crash(3)
        start(3, unheard: unheard, cluster)
        #expect(cluster.raft(3).standing == .trusted)
        #expect(cluster[3].quarantined == [])
        #expect(cluster.checker.violations == [])
    }

    /// A disk of a version that did not write them down.
    @Test func startsThatADiskDoesNotRememberAreNotHeldAgainstIt() {
        let cluster = Cluster(3, registers: true)
        cluster.elect(1)
        cluster.tickAll(times: 2)
        cluster.crash(3)
        cluster[3].draws = []
        cluster.start(3)
        cluster.tickAll(times: 2)
        #expect(cluster.raft(3).standing == .trusted)
        cluster.crash(3)
        cluster[3].draws[0] = 0
        cluster.start(3)
        cluster.tickAll(times: 2)
        #expect(cluster.raft(3).standing == .trusted)
        #expect(cluster[3].quarantined == [])
    }
}
