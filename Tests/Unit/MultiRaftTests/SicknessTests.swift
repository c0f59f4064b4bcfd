import Consensus
import MultiRaft
import Primitives
import Testing

@Suite struct SicknessTests {
    private static let raft = RaftSettings(
        electionTimeoutTicks: 10, heartbeatTicks: 1, makesSnapshots: false, hibernationTicks: 50,
        detectsStalls: true)
    private let group = GroupID(1)

    /// Node 1 leads.
    private func makeWorld() throws -> World {
        let world = World(nodes: 3, groups: 1, raft: Self.raft)
        world.tickAll(40)
        world.event(try #require(world.leader(of: group))) {
            _ = $0.transfer(group, to: ReplicaID(1))
        }
        world.tickAll(3)
        try #require(world.leader(of: group) == 1)
        return world
    }

    /// Runs for three election timeouts.
    ///
    /// - Returns: each node's last result.
    @discardableResult
    private func run(_ world: World, sick: [Int: Sickness]) -> [Int: Isolation] {
        let sick = Dictionary(uniqueKeysWithValues: sick.map { (NodeID(UInt64($0)), $1) })
        let down = Set(world.ids.filter { !world.running.contains($0) }.map { NodeID(UInt64($0)) })
        var results: [Int: Isolation] = [:]
        for _ in 0..<6 {
            for id in world.running {
                world.event(id) {
                    results[id] = $0.isolate(sick: sick, down: down, reserveBytes: 200)
                }
            }
            world.tickAll(5)
        }
        return results
    }

    @Test(arguments: Sickness.allCases)
    func aSickNodeLeadsOnlyOnceItIsWell(sickness: Sickness) throws {
        let world = try makeWorld()
        world.tickAll(80)
        run(world, sick: [1: sickness])
        let leader = try #require(world.leader(of: group))
        #expect(leader != 1)
        world.event(leader) { _ = $0.transfer(group, to: ReplicaID(1)) }
        world.tickAll(3)
        #expect(world.leader(of: group) == leader)
        run(world, sick: [:])
        world.event(leader) { _ = $0.transfer(group, to: ReplicaID(1)) }
        world.tickAll(3)
        #expect(world.leader(of: group) == 1)
    }

    @Test func aSickMajorityIsNotIsolated() throws {
        let world = try makeWorld()
        #expect(run(world, sick: [1: .looping, 2: .looping])[1] == Isolation())
        #expect(world.leader(of: group) == 1)
        let results = run(world, sick: [1: .full, 2: .full])
        #expect(results.values.allSatisfy { $0.withoutSpace == [group] && $0.paused.isEmpty })
    }

    @Test func aSlowNodeForwardsUntilItIsNeeded() throws {
        let world = try makeWorld()
        #expect(run(world, sick: [3: .slow])[3]?.paused == [group])
        world.propose(at: 1)
        world.tickAll(3)
        #expect(world.commands(group, at: 3).count == 1)
        // The hung leader must still go.
        let results = run(world, sick: [1: .hung, 3: .slow])
        #expect(results[3] == Isolation() && results[1]?.paused == [group])
        #expect(world.leader(of: group) != 1)
    }

    @Test func aFullNodeStoresNoDataAndCatchesUpLater() throws {
        let world = try makeWorld()
        run(world, sick: [3: .full])
        for _ in 0..<20 { world.propose(at: 1) }
        let results = run(world, sick: [3: .full])
        #expect(world.commands(group, at: 1).count == 20 && world.commands(group, at: 3).isEmpty)
        #expect(results[1] == Isolation() && results[3]?.paused == [group])

        world.sent = []
        run(world, sick: [3: .full])
        #expect(world.sent.flatMap(\.batch.messages).allSatisfy { $0.entryBytes == 0 })

        #expect(run(world, sick: [:])[3] == Isolation())
        #expect(world.commands(group, at: 3) == world.commands(group, at: 1))
        #expect(world.violations == [])
    }

    @Test func aFullNodeTakesDeletions() throws {
        let world = try makeWorld()
        run(world, sick: [3: .full])
        world.event(3) { $0.addsData = { _ in false } }
        world.propose(at: 1)
        run(world, sick: [3: .full])
        #expect(world.commands(group, at: 3).count == 1)
    }

    @Test func aFullNodeThatIsNeededUsesAQuarterOfItsReserve() throws {
        let world = try makeWorld()
        run(world, sick: [3: .full])
        // Ten bytes each.
        for _ in 0..<20 { world.propose(at: 1) }
        world.tickAll(3)
        world.crash(2)
        #expect(run(world, sick: [3: .full])[1]?.withoutSpace == [group])
        #expect(world.commands(group, at: 3).count == 5)
        #expect(world.violations == [])
    }

    @Test func aFullNodeFindsOutFromTheCommitIndexThatItIsNeeded() throws {
        let world = try makeWorld()
        run(world, sick: [3: .full])
        world.isolate(2)
        world.propose(at: 1)
        for _ in 0..<3 { run(world, sick: [3: .full]) }
        #expect(world.commands(group, at: 1).count == 1)
    }

    @Test func crashesOfMostVotersDoNotCount() {
        let (a, b, c) = (NodeID(1), NodeID(2), NodeID(3))
        #expect(Sickness.counted([a: .looping], voters: [a, b, c]) == [a: .looping])
        #expect(
            Sickness.counted([a: .looping, b: .looping, c: .full], voters: [a, b, c]) == [c: .full])
    }

    @Test func aHangEndsOnlyWhenOperationsAreQuickAgain() {
        var detector = HangDetector(samplesToHang: 6, samplesToRecover: 4)
        func isHung(after samples: [Int?]) -> Bool {
            for sample in samples { detector.observe(sample) }
            return detector.isHung
        }
        #expect(!isHung(after: [1, 2, 3, 4, 5, 6, 7, 7, 7, 7, 7]))
        #expect(isHung(after: [7]))
        #expect(isHung(after: [8, 8, 8, 9, 9, 9, 10, nil, 11]))
        #expect(!isHung(after: [nil]))
    }

    @Test func aLoopEndsWithARunThatOutlastsTheCrashedOnes() {
        var history = CrashHistory()
        for seconds in [0, 20, 20, 40] { history.crashed(afterSeconds: seconds) }
        #expect(!history.isLooping(uptimeSeconds: 0))
        history.crashed(afterSeconds: 20)
        #expect(history.isLooping(uptimeSeconds: 59) && !history.isLooping(uptimeSeconds: 60))
        history.crashed(afterSeconds: CrashHistory.stableSeconds)
        #expect(history == CrashHistory())
    }
}
