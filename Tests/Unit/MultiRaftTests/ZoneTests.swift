import Consensus
import MultiRaft
import Primitives
import Testing

/// docs/operations/zones.md: an acknowledged write outlives the loss of any one zone, where the voters' zones allow it.
@Suite struct ZoneTests {
    private static let two = ZoneRule(zonesMin: 2)
    private static let overridden = ZoneRule(zonesMin: 2, isOverridden: true)

    /// A letter for each: `A` is zone 1, `?` was not told.
    private static func zones(_ letters: String) -> [ZoneID] {
        letters.utf8.map { $0 == UInt8(ascii: "?") ? .unknown : ZoneID(UInt64($0 - 64)) }
    }

    /// Members 1, 2 and so on.
    private static func told(_ letters: String) -> [NodeID: ZoneID] {
        var told: [NodeID: ZoneID] = [:]
        for (number, zone) in zones(letters).enumerated() {
            told[NodeID(UInt64(number + 1))] = zone
        }
        return told
    }

    private static func membership(
        voters: Int, leaving: [Int] = [], shrinking: Shrinking? = nil,
        _ policy: ZonePolicy = .standard
    ) -> Membership {
        Membership(
            members: (1...voters).map {
                ClusterMember(
                    NodeID(UInt64($0)), role: leaving.contains($0) ? .leaving : .voter,
                    addresses: ["n\($0)"])
            }, shrinking: shrinking, zonePolicy: policy)
    }

    /// Voters first, then learners.
    private static func view(
        _ voters: String, learners: String = "", _ rule: ZoneRule = .none, index: UInt64 = 5,
        isCommitted: Bool = true
    ) -> GroupView {
        var members: [Member] = []
        for (number, zone) in zones(voters + learners).enumerated() {
            members.append(Member(ReplicaID(UInt64(number + 1)), zone: zone))
        }
        return GroupView(
            group: GroupID(1),
            configuration: Configuration(
                voters: JointConfiguration(
                    incoming: members.prefix(voters.utf8.count).map(\.replica)),
                learners: members.dropFirst(voters.utf8.count).map(\.replica), zoneRule: rule,
                members: members),
            index: LogIndex(index), isCommitted: isCommitted)
    }

    private static func arrange(_ members: [Member], _ rule: ZoneRule) -> MembershipStep {
        .order(GroupOrder(group: GroupID(1), basis: LogIndex(5), change: .arrange(members, rule)))
    }

    // MARK: What is asked for without a word

    @Test(arguments: [
        ("A", 1, 1), ("AAA", 1, 1), ("AB", 2, 1), ("AAB", 1, 2), ("ABC", 2, 1), ("AABB", 2, 1),
        ("AABC", 2, 1), ("AAABC", 1, 2), ("AABBC", 2, 1), ("ABCDE", 3, 1), ("???", 1, 1),
        ("AA?", 1, 1), ("AB?", 1, 1),
    ])
    func aRuleIsNeededWhereAMajorityStandsInOneZoneOfSeveral(
        voters: String, zonesOfAnyMajority: Int, needed: Int
    ) {
        let standing = VoterZones(Self.zones(voters))
        #expect(standing.zonesOfAnyMajority == zonesOfAnyMajority)
        #expect(standing.zonesNeeded == UInt8(needed))
    }

    /// The founders' configurations know of no zones.
    @Test func theRuleComesOnceAllHaveSaidWhereTheyStand() {
        let record = Self.membership(voters: 3)
        let founded = Self.view("???")
        #expect(record.nextSteps(seeing: [founded], zones: Self.told("AA")) == [])
        let members = Self.view("AAB").configuration.members
        #expect(
            record.nextSteps(seeing: [founded], zones: Self.told("AAB")) == [
                Self.arrange(members, Self.two)
            ])
        #expect(
            record.nextSteps(seeing: [Self.view("AAB", Self.two)], zones: Self.told("AAB")) == [])
        for letters in ["AAA", "ABC", "AB?", "???"] {
            #expect(record.nextSteps(seeing: [founded], zones: Self.told(letters)) == [])
        }
    }

    // MARK: While voters come and go

    @Test func theRuleStaysUntilAVoterOfAThirdZoneVotes() {
        let record = Self.membership(voters: 4)
        let zones = Self.told("AABC")
        let learning = Self.view("AAB", learners: "C", Self.two)
        let fourth = Member(ReplicaID(4), zone: ZoneID(3))
        #expect(
            record.nextSteps(seeing: [learning], zones: zones) == [
                .order(GroupOrder(group: GroupID(1), basis: LogIndex(5), change: .promote(fourth)))
            ])
        #expect(
            record.nextSteps(seeing: [Self.view("AABC", Self.two)], zones: zones) == [
                Self.arrange([], .none)
            ])
    }

    @Test func theRuleComesBeforeTheVoterLeavesThatMadeItNeedless() {
        let record = Self.membership(voters: 4, leaving: [4])
        let steps = record.nextSteps(seeing: [Self.view("AABC")], zones: Self.told("AABC"))
        #expect(steps.first == Self.arrange([], Self.two))
    }

    @Test func theRuleGoesBeforeTheLastVoterOfTheOtherZone() {
        let record = Self.membership(voters: 3, leaving: [3])
        let steps = record.nextSteps(
            seeing: [Self.view("AAB", Self.two)], zones: Self.told("AAB"))
        #expect(steps.first == Self.arrange([], .none))
    }

    /// Each is asked for as soon as the other has started, long before that has caught up.
    @Test func theRuleStaysWhileTheSuccessorInTheOtherZoneCatchesUp() {
        let record = Self.membership(voters: 4, leaving: [3])
        let steps = record.nextSteps(
            seeing: [Self.view("AAB", learners: "B", Self.two)], zones: Self.told("AABB"))
        let fourth = Member(ReplicaID(4), zone: ZoneID(2))
        let change = GroupOrder.Change.exchange(
            promoting: [fourth], demoting: [Member(ReplicaID(3), zone: ZoneID(2))])
        #expect(
            steps.first == .order(GroupOrder(group: GroupID(1), basis: LogIndex(5), change: change))
        )
        #expect(!steps.contains(Self.arrange([], .none)))
    }

    /// Four voters need no rule, nor do the two that stay; the three in between do.
    @Test func theRuleComesForVotersThatAreOnlyOnTheWay() {
        let record = Self.membership(voters: 4, leaving: [1, 3])
        let steps = record.nextSteps(seeing: [Self.view("AABB")], zones: Self.told("AABB"))
        #expect(steps.first == Self.arrange([], Self.two))
    }

    /// Of two orders the first may be lost.
    @Test func noVoterComesOrGoesBeforeTheRuleThatIsNeededThen() {
        let leaving = Self.membership(
            voters: 4, leaving: [4], shrinking: Shrinking(group: GroupID(1), basis: LogIndex(5)))
        let arranged = [Self.arrange([], Self.two)]
        #expect(
            leaving.nextSteps(seeing: [Self.view("AABC")], zones: Self.told("AABC")) == arranged)
        #expect(
            Self.membership(voters: 5).nextSteps(
                seeing: [Self.view("AABC", learners: "A")], zones: Self.told("AABCA")) == arranged)
        // Where the rule may be waiting for the newcomer, that one comes.
        let steps = Self.membership(voters: 4).nextSteps(
            seeing: [Self.view("AAB", learners: "B")], zones: Self.told("AABB"))
        #expect(steps.count == 2)
    }

    @Test func whatIsAssuredFollowsFromWhoVotesNow() {
        for (view, told, assured) in [
            (Self.view("ABC"), "ABC", 2), (Self.view("AAB", Self.two), "AAB", 2),
            (Self.view("AAB", Self.overridden), "AAB", 1),
            (Self.view("A", learners: "BC"), "ABC", 1),
            // It was started in the others' zone.
            (Self.view("AAB", Self.two), "AAA", 1), (Self.view("AAB", Self.two), "AA?", 1),
        ] {
            #expect(view.zonesAssured(Self.told(told)) == assured, "\(view), told \(told)")
        }
    }

    // MARK: What an operator asks for

    @Test func aPreferredZoneGivesItsMembersPriority() {
        let record = Self.membership(voters: 3, ZonePolicy(preferred: ZoneID(2)))
        var members = Self.view("ABC").configuration.members
        members[1].priority = 1
        #expect(
            record.nextSteps(seeing: [Self.view("???")], zones: Self.told("ABC")) == [
                Self.arrange(members, .none)
            ])
    }

    /// Whatever is on its way there may be what waits for the lost zone.
    @Test func groupsFollowTheOverrideOfGroup0() {
        let record = Self.membership(voters: 3)
        let zones = Self.told("AAB")
        for isCommitted in [true, false] {
            let view = Self.view("AAB", Self.two, isCommitted: isCommitted)
            #expect(
                record.nextSteps(seeing: [view], zones: zones, isOverridden: true) == [
                    Self.arrange([], Self.overridden)
                ])
        }
        let view = Self.view("AAB", Self.overridden)
        #expect(record.nextSteps(seeing: [view], zones: zones, isOverridden: true) == [])
        #expect(record.nextSteps(seeing: [view], zones: zones) == [Self.arrange([], Self.two)])
    }

    private static func refusal(
        _ request: MembershipRequest, _ policy: ZonePolicy = .standard,
        alive: [UInt64] = [1, 2, 3], isOverridden: Bool = false
    ) -> MembershipRefusal? {
        let health = MembershipHealth(
            started: Set((1...3).map { NodeID($0) }), alive: Set(alive.map(NodeID.init)),
            zones: told("AAB"), isOverridden: isOverridden)
        do throws(MembershipRefusal) {
            _ = try membership(voters: 3, policy).granting(request, health)
            return nil
        } catch { return error }
    }

    @Test func refusals() {
        #expect(Self.refusal(.requireZones(2)) == nil)
        #expect(Self.refusal(.requireZones(3)) == .tooFewZones(zones: 2, needed: 3))
        #expect(Self.refusal(.requireZones(2), alive: [1, 2]) == .zonesSilent(needed: 2))
        #expect(Self.refusal(.requireZones(1), alive: [1, 2]) == nil)
        #expect(Self.refusal(.preferZone(ZoneID(2))) == nil)
        #expect(Self.refusal(.preferZone(ZoneID(3))) == .nobodyInZone)
        #expect(Self.refusal(.preferZone(.unknown)) == nil)
        let asked = ZonePolicy(zonesMin: 2)
        let third = MembershipRequest.remove(NodeID(3))
        #expect(Self.refusal(third) == nil)
        #expect(Self.refusal(third, asked) == .zoneNeeded(zones: 1, needed: 2))
        #expect(Self.refusal(third, asked, isOverridden: true) == nil)
        #expect(Self.refusal(.remove(NodeID(1)), asked) == nil)
    }

    /// Zone C is down. Without the second all that answer would stand in one zone of two.
    @Test func aVoterWithoutWhomWritesWouldWaitIsNotRemoved() {
        func refusal(alive: [UInt64], isOverridden: Bool = false) -> MembershipRefusal? {
            let health = MembershipHealth(
                started: Set((1...4).map { NodeID($0) }), alive: Set(alive.map(NodeID.init)),
                zones: Self.told("ABCA"), isOverridden: isOverridden)
            do throws(MembershipRefusal) {
                _ = try Self.membership(voters: 4).granting(.remove(NodeID(2)), health)
                return nil
            } catch { return error }
        }
        #expect(refusal(alive: [1, 2, 4]) == .zonesSilent(needed: 2))
        #expect(refusal(alive: [1, 2, 4], isOverridden: true) == nil)
        #expect(refusal(alive: [1, 2, 3, 4]) == nil)
        #expect(refusal(alive: [1, 3, 4]) == nil, "it is down itself")
    }

    // MARK: The record

    /// docs/formats/system-records.md, `membership`.
    @Test func workedExample() throws {
        let record = Membership(
            members: [ClusterMember(NodeID(0x0A), role: .voter, addresses: [])],
            zonePolicy: ZonePolicy(zonesMin: 2, preferred: ZoneID(0x0D)))
        let bytes: Bytes =
            [2, 1, 0x0A, 0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0] + [2, 0x0D, 0, 0, 0, 0, 0, 0, 0]
        #expect(record.encoded() == bytes)
        #expect(try Membership(decoding: bytes) == record)
        for count in bytes.indices {
            #expect(throws: DecodingFailure.self) {
                try Membership(decoding: Bytes(bytes[..<count]))
            }
        }
        #expect(throws: DecodingFailure.unsupportedVersion(4)) {
            try Membership(decoding: [4] + bytes.dropFirst())
        }
    }

    /// Members of earlier versions read what says nothing of zones.
    @Test func aRecordWithoutWishesIsOfVersion1() throws {
        let record = Self.membership(voters: 3)
        #expect(record.encoded().first == 1)
        #expect(try Membership(decoding: record.encoded()) == record)
    }

    // MARK: On real groups

    private static let raft = RaftSettings(
        electionTimeoutTicks: 10, heartbeatTicks: 1, makesSnapshots: false, hibernationTicks: 50)

    private func tick(_ members: MembershipWorld, until isDone: () -> Bool) {
        var patience = 3_000
        while patience > 0, !isDone() {
            members.tick()
            patience -= 1
        }
    }

    /// Reconcilers are killed between any two steps; then all is healed, and the groups must come to what
    /// the zones ask for.
    @Test(arguments: 1...(isThorough ? 400 : 8) as ClosedRange<UInt64>)
    func reconcilersAreKilledAtEachStep(seed: UInt64) throws {
        let world = World(nodes: 4, founders: 3, groups: 3, raft: Self.raft, seed: seed)
        let members = MembershipWorld(world, founders: 3)
        for _ in 0..<60 { members.tick() }
        members.isHurting = true
        (world.loss, world.delay, world.lag) = (5, 10, 10)
        members.zones = Self.told("AAB")
        let requests: [MembershipRequest] = [
            .add(NodeID(4), addresses: ["n4"], asLearner: false), .preferZone(ZoneID(2)),
            .requireZones(2), .requireZones(nil),
        ]
        for request in requests {
            for _ in 0..<Int(world.generator.next() % 100) {
                members.tick()
                for id in world.ids where world[id].multi == nil && world.chance(10) {
                    world.start(id)
                }
            }
            try members.ask(request)
            members.zones = Self.told("AABA")
        }
        members.isHurting = false
        (world.loss, world.delay, world.lag) = (0, 0, 0)
        for id in world.ids where world[id].multi == nil { world.start(id) }
        var wanted = Self.view("AABA").configuration.members
        wanted[2].priority = 1
        func isArranged() -> Bool {
            members.isReached && members.zoneRule == Self.two
                && world.groupIDs.allSatisfy { group in
                    world.leader(of: group).map {
                        world[$0].multi!.view(of: group)!.configuration.members == wanted
                    } ?? false
                }
        }
        tick(members, until: isArranged)
        #expect(isArranged(), "seed \(seed): \(String(describing: members.zoneRule))")
        #expect(members.violations == [], "seed \(seed)")
    }

    /// Zone B is lost: nothing can be committed, and yet the override can, in group 0 and then in the others.
    @Test func anOverrideGoesThroughAllGroupsAndItsEndToo() {
        let world = World(nodes: 3, groups: 3, raft: Self.raft)
        let members = MembershipWorld(world, founders: 3)
        members.zones = Self.told("AAB")
        tick(members) { members.zoneRule == Self.two }
        #expect(members.zoneRule == Self.two)
        world.crash(3)
        for _ in 0..<60 { members.tick() }
        for id in 1...2 {
            #expect(
                world[id].multi!.zoneStanding(of: world.groupIDs[0])
                    == ZoneStanding(rule: Self.two, zonesHeard: 1))
        }
        tick(members) {
            members.overrideZoneRule(true)
            return members.zoneRule == Self.overridden
        }
        #expect(members.zoneRule == Self.overridden)
        // Its end waits for the zone, and nothing is held up by it meanwhile.
        for _ in 0..<100 {
            members.overrideZoneRule(false)
            members.tick()
        }
        #expect(members.zoneRule == Self.overridden)
        world.start(3)
        tick(members) {
            members.overrideZoneRule(false)
            return members.zoneRule == Self.two
        }
        #expect(members.zoneRule == Self.two)
        #expect(world.violations == [])
    }

    /// The other voter of zone B was lost after the removal had been granted.
    @Test func aVoterStaysWhoseZoneIsNeeded() throws {
        let world = World(nodes: 4, groups: 1, raft: Self.raft)
        let members = MembershipWorld(world, founders: 4)
        members.zones = Self.told("AABB")
        try members.ask(.requireZones(2))
        tick(members) { members.zoneRule == Self.two }
        #expect(members.zoneRule == Self.two)
        world.crash(4)
        for _ in 0..<60 { members.tick() }
        try members.ask(.remove(NodeID(3)))
        for _ in 0..<60 { members.tick() }
        let written = world.propose(at: 1)
        tick(members) { world[1].answered.contains(written) }
        #expect(world[1].answered.contains(written))
        #expect(!members.isReached)
        world.start(4)
        tick(members) { members.isReached }
        #expect(members.isReached && members.zoneRule == Self.two)
        #expect(members.violations == [])
    }

    /// Orders come again every moment for as long as a node is away.
    @Test func groupsSleepWhileAnOrderWaitsForALostNode() throws {
        let world = World(nodes: 3, groups: 3, raft: Self.raft)
        world.tickAll(40)
        world.crash(3)
        var patience = 3_000
        while patience > 0, !(1...2).allSatisfy({ world[$0].multi!.activeCount == 0 }) {
            world.tickAll()
            patience -= 1
        }
        let members = Self.view("AAB").configuration.members
        for group in world.groupIDs {
            let leader = try #require(world.leader(of: group))
            let basis = world[leader].multi!.view(of: group)!.index
            for (change, expected) in [
                (.arrange(members, Self.two), .zonesMissing),
                (.promote(members[2]), .notInStep),
            ] as [(GroupOrder.Change, OrderOutcome)] {
                var outcome: OrderOutcome?
                world.event(leader) {
                    outcome = $0.carryOut(
                        GroupOrder(group: group, basis: basis, change: change), wallClock: 1_000)
                }
                #expect(outcome == expected)
                #expect(world[leader].multi!.isAsleep(group))
            }
        }
        #expect(world.violations == [])
    }
}
