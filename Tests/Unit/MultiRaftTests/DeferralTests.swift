import Consensus
import MultiRaft
import Primitives
import Testing

/// Which messages leave at once, and which with the next batch. Node 1 leads groups 1 and 2.
@Suite struct DeferralTests {
    let world = World(groups: 2, raft: RaftSettings(electionTimeoutTicks: 20, heartbeatTicks: 5))

    init() {
        while !world.hasLeaders() { world.tickAll() }
        for group in world.groupIDs where world.leader(of: group) != 1 {
            world.event(world.leader(of: group)!) { _ = $0.transfer(group, to: ReplicaID(1)) }
        }
        world.tickAll(25)
        world.sent = []
    }

    func read(_ group: UInt32, at id: Int) {
        let token = UInt64(world[id].readsReady.count + 1)
        world.event(id) {
            $0.read(token, of: GroupID(group), deadline: MonotonicTime(nanoseconds: .max))
        }
        world.settle()
        #expect(world[id].readsReady.last == token)
    }

    /// Reads at both followers, then writes to group 1, and returns the write's batches.
    func write(at id: Int, afterReadsOf group: UInt32) -> Int {
        for follower in [2, 3] { read(group, at: follower) }
        world.sent = []
        let sequence = world.propose(1, at: id)
        world.settle()
        #expect(world[id].answered.last == sequence)
        return world.sent.count
    }

    var applied: [Int] { world.ids.map { world.commands(GroupID(1), at: $0).count } }

    @Test func aCommitNoticeLeavesWithTheNextBatch() {
        #expect(write(at: 1, afterReadsOf: 2) == 4)
        #expect(applied == [1, 0, 0])
        read(2, at: 2)
        read(1, at: 3)
        #expect(applied == [1, 1, 1])
        #expect(world.sent.count == 8)
        #expect(world.violations == [])
    }

    @Test func aCommitNoticeWaitsForTwoTicksAtMost() {
        _ = write(at: 1, afterReadsOf: 2)
        #expect(world[1].multi!.quietTicks() <= 1)
        world.tickAll(2)
        #expect(applied == [1, 1, 1])
    }

    @Test func theProposerIsNotifiedAtOnce() {
        #expect(write(at: 2, afterReadsOf: 2) == 6)
        #expect(applied == [1, 1, 0])
    }

    @Test func aReaderThatLagsIsNotifiedAtOnce() {
        read(2, at: 3)
        world.propose(1, at: 1)
        let late = world.network.filter { $0.to == NodeID(3) }
        world.network.removeAll { $0.to == NodeID(3) }
        world.settle()
        world.event(3) { $0.read(9, of: GroupID(1), deadline: MonotonicTime(nanoseconds: .max)) }
        world.settle()
        #expect(world[3].readsReady == [1])
        world.network = late
        world.settle()
        #expect(world[3].readsReady == [1, 9])
    }

    @Test func aGroupsOwnReadsDeferNoNotice() {
        #expect(write(at: 1, afterReadsOf: 1) == 6)
        #expect(applied == [1, 1, 1])
    }

    @Test func oldReadsDeferNoNotice() {
        read(2, at: 2)
        world.tickAll(3)
        world.propose(1, at: 1)
        world.settle()
        #expect(applied == [1, 1, 1])
    }

    @Test(arguments: [2, 3]) func aRoundSharesTheBatchOfAnotherGroupsRead(leader: Int) {
        world.event(1) { _ = $0.transfer(GroupID(2), to: ReplicaID(UInt64(leader))) }
        world.tickAll(25)
        read(1, at: 1)
        world.sent = []
        world.event(1) { multi in
            multi.read(2, of: GroupID(1), deadline: MonotonicTime(nanoseconds: .max))
            multi.read(3, of: GroupID(2), deadline: MonotonicTime(nanoseconds: .max))
        }
        world.settle()
        #expect(world.leader(of: GroupID(2)) == leader)
        #expect(world[1].readsReady.sorted() == [1, 2, 3])
        #expect(world.sent.count == 2)
        #expect(world.violations == [])
    }

    @Test func heartbeatsOnBusyLinksNeedNoBatches() {
        for _ in 0..<60 {
            for follower in [2, 3] { read(2, at: follower) }
            world.tickAll()
        }
        #expect(world.sent.count == 60 * 4)
        #expect(world.sent.reduce(0) { $0 + $1.batch.heartbeats.count } >= 44)
        #expect(world.groupIDs.map(world.leader) == [1, 1])
        #expect(world.violations == [])
    }
}
