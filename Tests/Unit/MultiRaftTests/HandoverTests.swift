import Consensus
import MultiRaft
import Primitives
import Testing

/// Leadership leaves a node before the node shuts down or is removed. No ticks pass during a handover
/// unless a test says so, so no election timeout can help.
@Suite struct HandoverTests {
    private static let raft = RaftSettings(
        electionTimeoutTicks: 10, heartbeatTicks: 1, makesSnapshots: false, hibernationTicks: 50,
        detectsStalls: true)
    private let group = GroupID(1)

    /// Node 1 leads all groups.
    private func makeWorld(nodes: Int = 3, groups: Int = 3) throws -> World {
        let world = World(nodes: nodes, groups: groups, raft: Self.raft)
        world.tickAll(40)
        for group in world.groupIDs {
            let leader = try #require(world.leader(of: group))
            world.event(leader) { _ = $0.transfer(group, to: ReplicaID(1)) }
        }
        world.tickAll(3)
        try #require(leaders(world) == [1])
        return world
    }

    private func leaders(_ world: World) -> Set<Int?> { Set(world.groupIDs.map(world.leader(of:))) }

    /// - Returns: the nanoseconds that the handover took.
    @discardableResult
    private func shutDown(_ id: Int, in world: World, disconnected: [UInt64] = []) -> UInt64 {
        var handover = ShutdownHandover()
        let start = world.now.nanoseconds
        for _ in 0..<5_000 {
            var isDone = false
            world.event(id) { multi in
                isDone = handover.advance(&multi, now: world.now) {
                    !disconnected.contains($0.rawValue)
                }
            }
            world.settle()
            if isDone { break }
            world.now.nanoseconds += 1_000_000
        }
        #expect(handover.pending == [])
        return world.now.nanoseconds - start
    }

    @Test(arguments: [false, true])
    func allGroupsMoveAndAConcurrentWriteIsAppliedOnce(isAsleep: Bool) throws {
        let world = try makeWorld(groups: 70)
        if isAsleep { world.tickAll(80) }
        #expect(world[1].multi!.isAsleep(group) == isAsleep)
        let sequence = world.propose(at: 1)
        shutDown(1, in: world)
        #expect(leaders(world).isSubset(of: [2, 3]))
        #expect(world[1].answered == [sequence])
        #expect(world.commands(group, at: 2).count == 1)
        #expect(world.violations == [])
    }

    @Test func aFollowerThatIsBehindIsNotChosen() throws {
        let world = try makeWorld(groups: 1)
        world.isolate(2)
        world.propose(at: 1)
        world.settle()
        world.heal()
        shutDown(1, in: world)
        #expect(leaders(world) == [3])
    }

    @Test(arguments: [false, true])
    func aDeadFollowerCostsAtMostOneAttempt(isDisconnected: Bool) throws {
        let world = try makeWorld()
        world.crash(2)
        let elapsed = shutDown(1, in: world, disconnected: isDisconnected ? [2] : [])
        #expect(leaders(world) == [3])
        #expect(elapsed / ShutdownHandover.attemptNanoseconds == (isDisconnected ? 0 : 1))
        #expect(world.violations == [])
    }

    @Test func aNodeThatShutsDownDeclinesTransfersAndDoesNotCampaign() throws {
        let world = try makeWorld()
        #expect(shutDown(2, in: world) == 0)
        #expect(shutDown(1, in: world) < ShutdownHandover.attemptNanoseconds)
        #expect(leaders(world) == [3])
        world.crash(3)
        world.tickAll(60)
        #expect(leaders(world) == [nil])
        #expect(world.violations == [])
    }

    @Test func aLeaderThatNobodySucceedsServesUntilItExits() throws {
        let world = try makeWorld()
        shutDown(2, in: world)
        shutDown(3, in: world)
        #expect(shutDown(1, in: world) < ShutdownHandover.attemptNanoseconds)
        let sequence = world.propose(at: 1)
        world.settle()
        #expect(world[1].answered == [sequence])
    }

    @Test(arguments: [1, 3])
    func aNodeWithoutReachablePeersDoesNotWait(nodes: Int) throws {
        let world = try makeWorld(nodes: nodes)
        #expect(shutDown(1, in: world, disconnected: [2, 3]) == 0)
    }

    // MARK: Removal

    private func orderRemovalOfNode1(in world: World) throws -> OrderOutcome? {
        let leader = try #require(world.leader(of: group))
        var outcome: OrderOutcome?
        // The first order only appends the barrier.
        for _ in 0..<2 where outcome == nil || outcome == .needed {
            world.settle()
            world.event(leader) {
                outcome = $0.carryOut(
                    GroupOrder(group: group, basis: .zero, change: .remove(ReplicaID(1))),
                    wallClock: 1_000)
            }
        }
        return outcome
    }

    /// Followers count as active once they have responded after the leader's last quorum check.
    private func awaitActiveFollowers(in world: World) {
        for _ in 0..<5 where world[1].multi!.nodesInStep(in: group).count < 3 { world.tickAll() }
    }

    @Test func aRemovedLeaderIsSucceededBeforeTheRemoval() throws {
        let world = try makeWorld(groups: 1)
        awaitActiveFollowers(in: world)
        #expect(try orderRemovalOfNode1(in: world) != .taken)
        world.settle()
        #expect(try orderRemovalOfNode1(in: world) == .taken)
        world.settle()
        let sequence = world.propose(at: 3)
        world.settle()
        #expect(world[3].answered == [sequence])
        #expect(world.violations == [])
    }

    @Test func aVoterStaysIfAnotherHasJustStopped() throws {
        let world = try makeWorld(groups: 1)
        awaitActiveFollowers(in: world)
        world.crash(3)
        let order = GroupOrder(group: group, basis: .zero, change: .remove(ReplicaID(2)))
        for _ in 0..<30 {
            var outcome: OrderOutcome?
            world.event(1) { outcome = $0.carryOut(order, wallClock: 1_000) }
            #expect(outcome == .needed)
            world.tickAll()
        }
    }

    @Test func anOrderThatIsRepeatedSlowlyIsCarriedOut() throws {
        let world = try makeWorld(groups: 1)
        let order = GroupOrder(group: group, basis: .zero, change: .remove(ReplicaID(2)))
        var outcomes: [OrderOutcome] = []
        for _ in 0..<3 {
            for _ in 0..<4 {
                world.propose(at: 1)
                world.tickAll(30)
            }
            awaitActiveFollowers(in: world)
            world.event(1) { outcomes.append($0.carryOut(order, wallClock: 1_000)) }
        }
        #expect(outcomes == [.needed, .needed, .taken])
    }

    @Test func aFailedTransferDoesNotBlockTheRemoval() throws {
        let world = try makeWorld(groups: 1)
        awaitActiveFollowers(in: world)
        shutDown(2, in: world)
        shutDown(3, in: world)
        #expect(try orderRemovalOfNode1(in: world) != .taken)
        world.tickAll(12)
        awaitActiveFollowers(in: world)
        #expect(try orderRemovalOfNode1(in: world) == .taken)
        #expect(world.violations == [])
    }
}
