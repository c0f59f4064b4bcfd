import Consensus
import MultiRaft
import Primitives
import Testing

@Suite struct MembershipTests {
    private static let three = Membership(
        members: (1...3).map {
            ClusterMember(NodeID(UInt64($0)), role: .voter, addresses: ["http://h:\($0)"])
        })
    private static let four = NodeID(4)

    private static func view(
        _ group: UInt32, voters: [UInt64], learners: [UInt64] = [], index: UInt64 = 0,
        isCommitted: Bool = true
    ) -> GroupView {
        GroupView(
            group: GroupID(group),
            configuration: Configuration(
                voters: voters.map(ReplicaID.init), learners: learners.map(ReplicaID.init)),
            index: LogIndex(index), isCommitted: isCommitted)
    }

    private static func health(
        started: [UInt64] = [1, 2, 3], alive: [UInt64] = [1, 2, 3], isInStep: Bool = false
    ) -> MembershipHealth {
        MembershipHealth(
            started: Set(started.map(NodeID.init)), alive: Set(alive.map(NodeID.init)),
            isInStep: isInStep)
    }

    // MARK: What is done next

    @Test func aNewVoterIsALearnerFirstInAllGroupsAtOnce() throws {
        let wanted = try Self.three.granting(
            .add(Self.four, addresses: ["http://h:4"], asLearner: false), Self.health())
        let views = [Self.view(0, voters: [1, 2, 3]), Self.view(1, voters: [1, 2, 3], index: 7)]
        let seat = GroupOrder.Change.seat([.setLearner(Member(ReplicaID(4)))])
        #expect(
            wanted.nextSteps(seeing: views) == [
                .order(GroupOrder(group: GroupID(0), basis: LogIndex(0), change: seat)),
                .order(GroupOrder(group: GroupID(1), basis: LogIndex(7), change: seat)),
            ])
        let seated = [Self.view(1, voters: [1, 2, 3], learners: [4], index: 8)]
        #expect(
            wanted.nextSteps(seeing: seated) == [
                .order(
                    GroupOrder(
                        group: GroupID(1), basis: LogIndex(8),
                        change: .promote(Member(ReplicaID(4)))))
            ])
        #expect(wanted.nextSteps(seeing: [Self.view(1, voters: [1, 2, 3, 4], index: 9)]) == [])
    }

    @Test func aLearnerThatIsToStayOneIsLeftAlone() throws {
        let wanted = try Self.three.granting(
            .add(Self.four, addresses: ["http://h:4"], asLearner: true), Self.health())
        let views = [Self.view(1, voters: [1, 2, 3], learners: [4], index: 8)]
        #expect(wanted.nextSteps(seeing: views) == [])
        #expect(wanted.isReached(in: views))
    }

    /// What it sees of that group never changes; the next one may be quarantined in another.
    @Test func whoIsQuarantinedInAGroupHandsGroupZeroToTheNext() {
        var views = [Self.view(0, voters: [1, 2, 3]), Self.view(1, voters: [1, 2, 3], index: 5)]
        let nodes = (1...3).map { NodeID(UInt64($0)) }
        let whole = nodes.map { Self.three.successor(of: $0, seeing: views, ready: nodes) }
        #expect(whole == [nil, nil, nil])
        views[1].isQuarantined = true
        let successors = nodes.map { Self.three.successor(of: $0, seeing: views, ready: nodes) }
        #expect(successors == [NodeID(2), NodeID(3), NodeID(1)])
    }

    /// Told as a transcript: each line is what the reconciler does and what the groups are like then.
    @Test func aVoterLeavesOneGroupAfterTheOtherAndGroupZeroLast() throws {
        var record = try Self.three.granting(.remove(NodeID(3)), Self.health())
        var views = [Self.view(0, voters: [1, 2, 3]), Self.view(1, voters: [1, 2, 3], index: 5)]
        for group in [1, 0] {
            let claim = Shrinking(group: GroupID(UInt32(group)), basis: views[group].index)
            let claimed = record.nextSteps(seeing: views)
            guard case .record(let next)? = claimed.first else {
                Issue.record("no claim of group \(group): \(claimed)")
                return
            }
            #expect(claimed.count == 1 && next.shrinking == claim)
            record = next
            let order = GroupOrder(
                group: claim.group, basis: claim.basis, change: .remove(ReplicaID(3)))
            #expect(record.nextSteps(seeing: views) == [.order(order)])
            // In the log, and not committed: nobody else may begin.
            views[group] = Self.view(
                UInt32(group), voters: [1, 2], index: claim.basis.rawValue + 1, isCommitted: false)
            #expect(record.nextSteps(seeing: views) == [])
            // Taken back by another leader: once more.
            let before = Self.view(UInt32(group), voters: [1, 2, 3], index: claim.basis.rawValue)
            #expect(
                record.nextSteps(seeing: views.map { $0.group == claim.group ? before : $0 })
                    == [.order(order)])
            views[group].isCommitted = true
        }
        guard case .record(let last)? = record.nextSteps(seeing: views).first else {
            Issue.record("nobody notes that the member is gone")
            return
        }
        #expect(last.removed == [NodeID(3)] && last.member(NodeID(3)) == nil)
        #expect(last.shrinking == nil)
        #expect(last.isReached(in: views))
    }

    @Test func aViewFromBeforeAMemberJoinedDoesNotShowItsRemoval() {
        let record = Membership(
            members: Self.three.members + [
                ClusterMember(Self.four, role: .leaving, addresses: []),
                ClusterMember(NodeID(5), role: .voter, addresses: []),
            ])
        func isRemoved(seeing view: GroupView) -> Bool {
            let system = Self.view(0, voters: [1, 2, 3], learners: [5], index: 9)
            return record.nextSteps(seeing: [system, view]).contains {
                if case .record(let next) = $0 { next.removed == [Self.four] } else { false }
            }
        }
        #expect(!isRemoved(seeing: Self.view(1, voters: [1, 2, 3])))
        #expect(isRemoved(seeing: Self.view(1, voters: [1, 2, 3], learners: [5], index: 9)))
    }

    @Test func aReplicaThatIsBehindTheClaimWaits() {
        var record = Self.three
        record = Membership(
            members: record.members.map {
                ClusterMember(
                    $0.node, role: $0.node == NodeID(3) ? .leaving : .voter,
                    addresses: $0.addresses)
            }, shrinking: Shrinking(group: GroupID(1), basis: LogIndex(9)))
        let views = [Self.view(0, voters: [1, 2, 3]), Self.view(1, voters: [1, 2, 3], index: 5)]
        #expect(record.nextSteps(seeing: views) == [])
    }

    // MARK: Refusals: etcd 3.4's, in its order

    private static func refusal(
        _ request: MembershipRequest, of record: Membership = three, _ health: MembershipHealth
    ) -> MembershipRefusal? {
        do throws(MembershipRefusal) {
            _ = try record.granting(request, health)
            return nil
        } catch { return error }
    }

    @Test func refusalsOfAnAddition() {
        func add(_ address: String, asLearner: Bool = false) -> MembershipRequest {
            .add(Self.four, addresses: [address], asLearner: asLearner)
        }
        #expect(Self.refusal(add("new"), Self.health()) == nil)
        #expect(
            Self.refusal(add("new"), Self.health(started: [1, 2], alive: [1, 2]))
                == .notEnoughStarted)
        #expect(Self.refusal(add("http://h:1"), Self.health(alive: [1, 2])) == .unhealthy)
        #expect(Self.refusal(add("http://h:1"), Self.health()) == .addressExists)
        #expect(
            Self.refusal(add("new", asLearner: true), Self.health(started: [1], alive: [1, 2]))
                == .unhealthy)
        let one = Membership(members: [Self.three.members[0]])
        #expect(Self.refusal(add("new"), of: one, Self.health(started: [1], alive: [1])) == nil)
        var crowd = Self.three
        for id in 11...16 as ClosedRange<UInt64> {
            let all = Self.health(started: Array(1...20), alive: Array(1...20))
            let request = MembershipRequest.add(NodeID(id), addresses: ["\(id)"], asLearner: false)
            guard let next = try? crowd.granting(request, all) else {
                Issue.record("member \(id) refused")
                return
            }
            crowd = next
        }
        let all = Self.health(started: Array(1...20), alive: Array(1...20))
        #expect(Self.refusal(add("new"), of: crowd, all) == .tooManyMembers(limit: 9))
    }

    @Test func refusalsOfARemoval() {
        let three = MembershipRequest.remove(NodeID(3))
        #expect(Self.refusal(three, Self.health()) == nil)
        #expect(Self.refusal(.remove(Self.four), Self.health()) == .notFound)
        // The one that is down may go, and nobody else.
        #expect(Self.refusal(three, Self.health(alive: [1, 2])) == nil)
        #expect(Self.refusal(.remove(NodeID(2)), Self.health(alive: [1, 2])) == .unhealthy)
        #expect(Self.refusal(three, Self.health(started: [1, 3])) == .notEnoughStarted)
        let one = Membership(members: [Self.three.members[0]])
        #expect(
            Self.refusal(.remove(NodeID(1)), of: one, Self.health(started: [1], alive: [1]))
                == .notEnoughStarted)
    }

    @Test func refusalsOfAPromotionAndOfALearner() throws {
        let record = try Self.three.granting(
            .add(Self.four, addresses: ["new"], asLearner: true), Self.health())
        let promotion = MembershipRequest.promote(Self.four)
        #expect(Self.refusal(promotion, of: record, Self.health()) == .notInStep)
        #expect(Self.refusal(promotion, of: record, Self.health(isInStep: true)) == nil)
        #expect(Self.refusal(.promote(NodeID(1)), of: record, Self.health()) == .notALearner)
        #expect(Self.refusal(.promote(NodeID(9)), of: record, Self.health()) == .notFound)
        #expect(
            Self.refusal(
                .add(NodeID(5), addresses: ["newer"], asLearner: true), of: record, Self.health())
                == .tooManyLearners)
        #expect(
            Self.refusal(.update(Self.four, addresses: ["http://h:1"]), of: record, Self.health())
                == .addressExists)
        let moved = try record.granting(
            .update(Self.four, addresses: ["there"]), Self.health(alive: []))
        #expect(moved.member(Self.four)?.addresses == ["there"])
    }

    // MARK: The record

    /// docs/formats/system-records.md, `membership`.
    @Test func workedExample() throws {
        let record = Membership(
            members: [
                ClusterMember(NodeID(0x0A), role: .voter, addresses: ["http://h:1"]),
                ClusterMember(NodeID(0x0B), role: .leaving, addresses: []),
            ], removed: [NodeID(0x0C)],
            shrinking: Shrinking(group: GroupID(1), basis: LogIndex(5)))
        let bytes: Bytes =
            [1, 2, 0x0A, 0, 0, 0, 0, 0, 0, 0, 2, 1, 10] + Bytes("http://h:1".utf8)
            + [0x0B, 0, 0, 0, 0, 0, 0, 0, 3, 0, 1, 0x0C, 0, 0, 0, 0, 0, 0, 0]
            + [1, 1, 0, 0, 0, 5, 0, 0, 0, 0, 0, 0, 0]
        #expect(record.encoded() == bytes)
        #expect(try Membership(decoding: bytes) == record)
        for count in bytes.indices {
            #expect(throws: DecodingFailure.self) {
                try Membership(decoding: Bytes(bytes[..<count]))
            }
        }
    }

    // MARK: On real groups

    private static let raft = RaftSettings(
        electionTimeoutTicks: 10, heartbeatTicks: 1, makesSnapshots: false, hibernationTicks: 50)

    /// Members come and go while reconcilers are killed between any two steps; then all is healed, and
    /// the groups must come to what is desired.
    @Test(arguments: 1...(isThorough ? 400 : 8) as ClosedRange<UInt64>)
    func reconcilersAreKilledAtEachStep(seed: UInt64) throws {
        let world = World(nodes: 6, founders: 3, groups: 3, raft: Self.raft, seed: seed)
        let members = MembershipWorld(world, founders: 3)
        for _ in 0..<60 { members.tick() }
        members.isHurting = true
        world.loss = 5
        world.delay = 10
        world.lag = 10
        var requests: [MembershipRequest] = [
            .add(NodeID(4), addresses: ["n4"], asLearner: false), .remove(NodeID(1)),
            .add(NodeID(5), addresses: ["n5"], asLearner: true), .promote(NodeID(5)),
            .add(NodeID(6), addresses: ["n6"], asLearner: false), .remove(NodeID(4)),
        ]
        while !requests.isEmpty {
            try members.ask(requests.removeFirst())
            for _ in 0..<Int(world.generator.next() % 60) {
                members.tick()
                for id in world.ids where world[id].multi == nil && world.chance(10) {
                    world.start(id)
                }
            }
        }
        members.isHurting = false
        (world.loss, world.delay, world.lag) = (0, 0, 0)
        for id in world.ids where world[id].multi == nil { world.start(id) }
        var patience = 3_000
        while patience > 0, !members.isReached {
            members.tick()
            patience -= 1
        }
        #expect(members.isReached, "seed \(seed): \(members.record)")
        #expect(members.record.removed == [NodeID(1), NodeID(4)])
        #expect(members.violations == [], "seed \(seed)")
        #expect(members.returned == [], "seed \(seed)")
    }

    /// An order that would make the group weaker now is not carried out, however often it comes.
    @Test func ordersWaitForWhatTheyNeed() throws {
        let world = World(nodes: 4, founders: 3, groups: 1, raft: Self.raft)
        let group = GroupID(1)
        world.crash(4)
        world.tickAll(40)
        func order(_ change: GroupOrder.Change) throws -> OrderOutcome {
            let leader = try #require(world.leader(of: group))
            let basis = world[leader].multi!.group(group)!.configurationIndex
            var outcome: OrderOutcome?
            // Who lives is known once they have answered: an order is repeated, as reconcilers do.
            for _ in 0..<5 where outcome == nil || outcome == .notInStep || outcome == .needed {
                world.event(leader) {
                    outcome = $0.carryOut(
                        GroupOrder(group: group, basis: basis, change: change), wallClock: 1_000)
                }
                world.tickAll(2)
            }
            world.tickAll(30)
            return try #require(outcome)
        }
        let fourth = Member(ReplicaID(4))
        #expect(try order(.seat([.setLearner(fourth)])) == .taken)
        #expect(try order(.promote(fourth)) == .notInStep)
        world.start(4)
        world.tickAll(30)
        #expect(try order(.promote(fourth)) == .taken)
        #expect(try order(.remove(ReplicaID(4))) == .taken)

        let leader = try #require(world.leader(of: group))
        let others = (1...3).filter { $0 != leader }
        world.crash(others[0])
        world.tickAll(30)
        #expect(try order(.remove(ReplicaID(UInt64(others[1])))) == .needed)
        #expect(try order(.remove(ReplicaID(UInt64(others[0])))) == .taken)
        #expect(world.violations == [])
    }
}
