import Consensus
import MultiRaft
import Primitives
import Testing

/// A lost node led a thousand groups, and the machine does not keep up: what is said arrives with every
/// fourth tick only, so that a campaign lasts that long.
@Suite struct CampaignsTests {
    private static let timeout = HibernationTests.timeout
    /// "no more campaign at once than `campaignsMax`"
    private static let most = 128
    private static let survivors = [2, 3]

    /// The first node leads all groups, and all of them sleep.
    private static func ledByOne(groups: Int) -> World {
        let world = World(groups: groups, raft: HibernationTests.raft)
        // Nobody else's clock moves, and so nobody else campaigns.
        var patience = 6 * timeout
        while !world.groupIDs.allSatisfy({ world.leader(of: $0) == 1 }), patience > 0 {
            world.tick(1)
            world.settle()
            patience -= 1
        }
        patience = 600
        while world.running.contains(where: { world[$0].multi!.activeCount > 0 }), patience > 0 {
            world.tickAll()
            patience -= 1
        }
        for id in world.ids { #expect(world[id].multi!.activeCount == 0, "node \(id)") }
        #expect(world.groupIDs.allSatisfy { world.leader(of: $0) == 1 })
        return world
    }

    private static func outline(_ group: GroupID, at id: Int, in world: World) -> GroupOutline {
        world[id].multi!.report(on: group)!.outline
    }

    private static func campaigning(at id: Int, in world: World) -> [GroupID] {
        world.groupIDs.filter {
            let role = outline($0, at: id, in: world).role
            return role == .preCandidate || role == .candidate
        }
    }

    /// Neither survivor has told it yet that its leader is lost.
    private static func waits(_ group: GroupID, in world: World) -> Bool {
        survivors.allSatisfy {
            let known = outline(group, at: $0, in: world)
            return known.isHibernating && known.leader == ReplicaID(1)
        }
    }

    /// - Parameter phase: ticks between a heartbeat and the death.
    @Test(arguments: 0..<4)
    func fewCampaignAtOnceAndWhoIsAskedForDoesNotWaitForThem(phase: Int) throws {
        let world = Self.ledByOne(groups: 1_000)
        world.tickAll(phase)
        world.crash(1)
        var reached = 0
        var asked: (group: GroupID, sequence: UInt64)?
        for tick in 1...10 * Self.timeout {
            let arrives = tick % 4 == 0
            world.delay = arrives ? 0 : 100
            world.tickAll()
            for id in Self.survivors {
                let campaigning = Self.campaigning(at: id, in: world)
                let told = campaigning.count { $0 != asked?.group }
                #expect(told <= Self.most, "tick \(tick), node \(id)")
                reached = max(reached, told)
            }
            if let asked {
                guard arrives else { continue }
                #expect(world[2].answered == [asked.sequence], "tick \(tick)")
                if world.hasLeaders() { break }
            } else if Self.campaigning(at: 2, in: world).count == Self.most {
                let group = try #require(world.groupIDs.last { Self.waits($0, in: world) })
                asked = (group, world.propose(Int(group.rawValue), at: 2))
            }
        }
        #expect(reached == Self.most)
        #expect(asked != nil)
        #expect(world.hasLeaders())
        #expect(world.violations == [])
    }

    /// One tick, for which the survivors were late.
    private static func tickLate(_ world: World) {
        for id in survivors { world.event(id, checking: false) { $0.skippedTicks(1) } }
        world.tickAll()
    }

    @Test func nodesThatHaveNoTimeForTicksLetFewerCampaignUntilTheyHave() {
        let world = Self.ledByOne(groups: 1_000)
        world.crash(1)
        for _ in 1...3 * Self.timeout { Self.tickLate(world) }
        let led = world.groupIDs.count { world.leader(of: $0) != nil }
        // Each survivor begins eight campaigns in a tick at most.
        #expect((8 * Self.timeout...2 * 8 * 2 * Self.timeout).contains(led))
        world.tickAll(3 * Self.timeout)
        #expect(world.hasLeaders())
        #expect(world.violations == [])
    }

    @Test func oneLongTurnIsEnoughToLetOnlyAFewCampaign() {
        let world = Self.ledByOne(groups: 1_000)
        world.crash(1)
        world.tickAll(Self.timeout + 1)
        // Nothing arrives any more, and so no campaign ends.
        world.delay = 100
        world.event(2) { $0.skippedTicks(30) }
        world.tickAll(6)
        #expect((1...16).contains(world[2].multi!.activeCount))
        #expect(world[3].multi!.activeCount > 64)
    }

    /// Their requests wake them beside a leader that seems to live, which they then believe for up to two election
    /// timeouts more.
    @Test func groupsThatAreAskedForBeforeTheirLeaderIsMissedWaitForNoTurn() {
        let world = Self.ledByOne(groups: 1_000)
        world.crash(1)
        world.tickAll(Self.timeout * 3 / 4)
        let asked = Array(1...UInt64(40))
        world.event(2) { multi in
            for token in asked {
                multi.read(
                    token, of: GroupID(UInt32(token * 25)),
                    deadline: MonotonicTime(nanoseconds: .max))
            }
        }
        for _ in 0...Self.timeout * 5 / 4 { Self.tickLate(world) }
        #expect(world[2].readsReady.sorted() == asked)
        #expect(!world.hasLeaders(), "or there was no turn to wait for")
        #expect(world.violations == [])
    }
}
