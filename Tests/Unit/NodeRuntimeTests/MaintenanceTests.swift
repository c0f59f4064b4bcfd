import Consensus
import MultiRaft
import Primitives
import StoreAPI
import Testing

@Suite struct MaintenanceTests {
    private static func id(_ number: UInt64) -> NodeID { NodeID(number) }

    private static func cluster(_ count: UInt64 = 3) -> Membership {
        Membership(
            members: (1...count).map {
                ClusterMember(id($0), role: .voter, addresses: ["http://h:\($0)"])
            })
    }

    /// Member `n` is in zone `zones[n - 1]`.
    private static func health(
        up: [UInt64] = [1, 2, 3], behind: [UInt64] = [],
        zones: [String] = ["a", "b", "c", "a", "b"]
    ) -> MembershipHealth {
        var health = MembershipHealth(started: Set((1...5).map(id)), alive: Set(up.map(id)))
        for (i, zone) in zones.enumerated() {
            health.zones[id(UInt64(i + 1))] = ZoneID(naming: zone)
        }
        health.caughtUp = Set(up.filter { !behind.contains($0) }.map(id))
        return health
    }

    private static func view(_ group: UInt32, voters: [UInt64], learners: [UInt64] = [])
        -> GroupView
    {
        GroupView(
            group: GroupID(group),
            configuration: Configuration(
                voters: voters.map(ReplicaID.init), learners: learners.map(ReplicaID.init)),
            index: LogIndex(1), isCommitted: true)
    }

    private func after(
        _ requests: MaintenanceRequest..., from start: Membership = cluster(),
        with health: MembershipHealth = health()
    ) throws -> Membership {
        try requests.reduce(start) { try $0.granting(.maintenance($1), health) }
    }

    private func expectRefusal(
        _ refusal: MaintenanceRefusal, _ request: MaintenanceRequest,
        from start: Membership = cluster(),
        _ health: MembershipHealth = health(), sourceLocation: SourceLocation = #_sourceLocation
    ) {
        #expect(throws: MembershipRefusal.maintenance(refusal), sourceLocation: sourceLocation) {
            try start.granting(.maintenance(request), health)
        }
    }

    private let one = id(1)
    private let two = id(2)
    private let three = id(3)
    private let four = id(4)
    private let standby = MaintenanceRequest.addStandby(id(4), addresses: ["http://h:4"])

    @Test func aDrainLeavesAMajorityThatIsUpAndCaughtUp() throws {
        let drained = try after(.drain([one]))
        let refusal = MaintenanceRefusal.quorumNeeded(available: 1, needed: 2)
        expectRefusal(refusal, .drain([two]), from: drained)
        expectRefusal(refusal, .drain([one]), Self.health(up: [1, 2]))
        expectRefusal(refusal, .drain([one]), Self.health(behind: [3]))
        #expect(
            try after(.drain([three]), with: Self.health(up: [1, 2])).member(three)?.isDrained
                == true)
        #expect(try after(.undrain([one]), from: drained) == Self.cluster())
    }

    @Test func aDrainLeavesTheZonesThatAWriteMustReach() {
        expectRefusal(
            .zonesNeeded(available: 1, needed: 2), .drain([three]),
            Self.health(zones: ["a", "a", "b"]))
    }

    @Test func aDrainedMemberHasTheLowestPriorityEvenInThePreferredZone() throws {
        let health = Self.health(up: [1, 2, 3, 4, 5])
        let preferring = try Self.cluster(5).granting(.preferZone(ZoneID(naming: "a")), health)
        let order = try after(.drain([one]), from: preferring, with: health)
            .arrangement(
                of: Self.view(1, voters: [1, 2, 3, 4, 5]), health.zones, isOverridden: false)
        guard case .arrange(let members, _)? = order?.change else { throw Unexpected() }
        #expect(members.map(\.priority) == [0, 1, 1, 2, 1])
    }

    @Test func theLastUndrainedVoterStays() throws {
        let pair = try after(.drain([one])).granting(.remove(two), Self.health())
        #expect(throws: MembershipRefusal.maintenance(.onlyDrainedVoters)) {
            try pair.granting(.remove(three), Self.health())
        }
    }

    @Test func aReplacedVoterLeavesOnlyWhenItsSuccessorVotesEverywhere() throws {
        let wanted = try after(.replace(one, by: .new(four, addresses: ["http://h:4"])))
        func recorded(_ views: [GroupView]) -> Membership? {
            for case .record(let record) in wanted.nextSteps(seeing: views) { return record }
            return nil
        }
        let votes = Self.view(0, voters: [1, 2, 3, 4])
        #expect(recorded([votes, Self.view(1, voters: [1, 2, 3], learners: [4])]) == nil)
        let next = try #require(recorded([votes, Self.view(1, voters: [1, 2, 3, 4])]))
        #expect(next.member(one)?.role == .leaving && next.member(four)?.replaces == nil)
        expectRefusal(
            .alreadyBeingReplaced(by: four), .replace(one, by: .inPlace(Self.id(5))), from: wanted)
        let cancelled = try wanted.granting(.remove(four), Self.health())
        #expect(
            cancelled.members.allSatisfy { $0.replaces == nil }
                && cancelled.member(one)?.role == .voter)
    }

    @Test func aPendingSuccessorIsNotReplacedAtAnotherAddress() throws {
        let pending = try after(.replace(one, by: .new(four, addresses: ["http://h:4"])))
        expectRefusal(
            .isSuccessor, .replace(four, by: .new(Self.id(5), addresses: ["http://h:5"])),
            from: pending)
    }

    @Test func aReplacementKeepsTheZonesThatAnOperatorRequires() throws {
        let health = Self.health(up: [1, 2, 3, 4])
        let strict = try Self.cluster().granting(.requireZones(3), health)
        #expect(throws: MembershipRefusal.zoneNeeded(zones: 2, needed: 3)) {
            try after(standby, .replace(two, by: .learner(four)), from: strict, with: health)
        }
        let pending = try after(
            .replace(two, by: .new(four, addresses: ["http://h:4"])), from: strict)
        for step in pending.nextSteps(
            seeing: [Self.view(1, voters: [1, 2, 3, 4])], zones: health.zones)
        {
            if case .record(let record) = step { Issue.record("retired the voter: \(record)") }
        }
    }

    @Test func onlyAStoppedMemberIsReplacedInPlace() throws {
        expectRefusal(.stillRunning, .replace(one, by: .inPlace(four)))
        let next = try after(.replace(one, by: .inPlace(four)), with: Self.health(up: [2, 3]))
        #expect(next.member(one)?.role == .leaving)
        #expect(next.member(four) == ClusterMember(four, role: .voter, addresses: ["http://h:1"]))
        // Release 0.1.0 reads it.
        #expect(next.encoded()[0] == 1)
    }

    @Test func standbysDoNotCountAsTheOneLearner() throws {
        var membership = Self.cluster()
        for number: UInt64 in 4...8 {
            membership = try after(
                .addStandby(Self.id(number), addresses: ["http://h:\(number)"]), from: membership)
        }
        expectRefusal(
            .tooManyStandbys, .addStandby(Self.id(9), addresses: ["http://h:9"]), from: membership)
        let next = try membership.granting(
            .add(Self.id(9), addresses: ["http://h:9"], asLearner: true), Self.health())
        #expect(next.member(Self.id(9))?.isStandby == false)
    }

    @Test func autopilotWaitsAndStaysInTheZone() throws {
        let ready = try after(standby, .autopilot(deadAfterSeconds: 60))
        func choice(_ membership: Membership, _ silent: [NodeID: UInt64]) -> [[NodeID]] {
            membership.autopilotReplacements(silentSeconds: silent, zones: Self.health().zones)
                .map { [$0.dead, $0.standby] }
        }
        #expect(choice(ready, [one: 60]) == [[one, four]])
        #expect(choice(ready, [one: 59]).isEmpty)
        #expect(choice(ready, [two: 600]).isEmpty)
        #expect(choice(ready, [one: 60, four: 0]).isEmpty)
        #expect(choice(try after(standby), [one: 600]).isEmpty)
        #expect(choice(try after(.drain([one]), from: ready), [one: 600]).isEmpty)
        let busy = try after(
            .replace(two, by: .new(Self.id(5), addresses: ["http://h:5"])), from: ready)
        #expect(choice(busy, [one: 600]).isEmpty)
    }

    @Test func autopilotChecksAgainWhenItWrites() throws {
        let ready = try after(standby, .autopilot(deadAfterSeconds: 60))
        let (request, down) = (
            MaintenanceRequest.autopilotReplace(one, by: four), Self.health(up: [2, 3, 4])
        )
        expectRefusal(.autopilotOvertaken, request, from: ready, Self.health(up: [1, 2, 3, 4]))
        expectRefusal(.autopilotOvertaken, request, from: try after(standby), down)
        expectRefusal(
            .notCaughtUp(four), request, from: ready, Self.health(up: [2, 3, 4], behind: [4]))
        let next = try after(request, from: ready, with: down)
        #expect(
            next.voters.count == 4 && next.member(four)?.replaces == one
                && next.member(four)?.isStandby == false)
    }

    @Test func aSickVoterCountsForNoMajorityAndIsReplaced() throws {
        var health = Self.health(up: [1, 2, 3, 4])
        health.sick = [one]
        expectRefusal(.quorumNeeded(available: 1, needed: 2), .drain([two]), health)
        #expect(throws: MembershipRefusal.unhealthy) {
            try Self.cluster().granting(.remove(two), health)
        }
        #expect(try after(.drain([one]), with: health).member(one)?.isDrained == true)
        let next = try after(
            standby, .autopilot(deadAfterSeconds: 60), .autopilotReplace(one, by: four),
            with: health)
        #expect(next.member(four)?.replaces == one)
    }

    @Test func autopilotDoesNotWaitForAMemberThatALostKeyspaceKeeps() throws {
        var health = Self.health(up: [2, 3, 4])
        let five = Self.id(5)
        let held = try after(
            standby, .addStorage(five, addresses: ["http://h:5"]), .autopilot(deadAfterSeconds: 60)
        ).granting(.remove(five), health)
        expectRefusal(.autopilotOvertaken, .autopilotReplace(one, by: four), from: held, health)
        health.stranded = [five]
        #expect(
            try after(.autopilotReplace(one, by: four), from: held, with: health).voters.count == 4)
    }

    @Test func aStorageMembersSuccessorOnAnotherMachineIsNotDrained() throws {
        let next = try after(
            .addStorage(four, addresses: ["http://h:4"]), .drain([four]),
            .replace(four, by: .new(Self.id(5), addresses: ["http://h:5"])))
        let successor = try #require(next.member(Self.id(5)))
        #expect(successor.isStorage && !successor.isDrained)
    }

    @Test func aRebuildNeedsEveryOtherVoter() throws {
        let five = Self.health(up: [1, 2, 3, 4, 5], behind: [1, 5])
        expectRefusal(.notCaughtUp(Self.id(5)), .rebuild(one), from: Self.cluster(5), five)
        expectRefusal(.quorumNeeded(available: 1, needed: 2), .rebuild(one), from: Self.cluster(2))
        expectRefusal(
            .zonesNeeded(available: 1, needed: 2), .rebuild(three),
            Self.health(zones: ["a", "a", "b"]))
        let next = try after(.drain([one]), .rebuild(one))
        let successor = try #require(next.member(Membership.rebuiltID(of: one)))
        #expect(
            next.member(one)?.role == .leaving && successor.addresses == ["http://h:1"]
                && successor.isDrained)
    }

    /// The example of docs/formats/system-records.md.
    @Test func theMaintenanceFieldsAreVersionThree() throws {
        var member = ClusterMember(Self.id(10), role: .voter, addresses: [])
        (member.isDrained, member.replaces) = (true, Self.id(11))
        let membership = try after(
            .autopilot(deadAfterSeconds: 600), from: Membership(members: [member]))
        let zeros = Bytes(repeating: 0, count: 7)
        let parts: [Bytes] = [
            [3, 1, 10], zeros, [2, 0, 0, 0, 0, 0], zeros, [0x58, 2, 0, 0, 1, 0, 11], zeros,
        ]
        #expect(membership.encoded() == Bytes(parts.joined()))
    }

    @Test(arguments: UInt64(1)...20) func recordsSurviveEncodingAndTruncationIsAnError(seed: UInt64)
        throws
    {
        var generator = SeededGenerator(seed: seed)
        var membership = Self.cluster(5)
        for step in UInt64(10)..<30 {
            let nodes = membership.staying.map(\.node)
            let (node, new) = (nodes.randomElement(using: &generator)!, Self.id(step))
            var health = Self.health(up: nodes.map(\.rawValue))
            health.started = health.alive
            let requests: [MaintenanceRequest] = [
                .drain([node]), .undrain([node]), .addStandby(new, addresses: ["http://h:\(step)"]),
                .replace(node, by: .new(new, addresses: ["http://h:\(step)"])), .rebuild(node),
                .autopilot(deadAfterSeconds: step % 2 == 0 ? nil : UInt32(step)),
            ]
            membership =
                (try? after(
                    requests.randomElement(using: &generator)!, from: membership, with: health))
                ?? membership
            let bytes = membership.encoded()
            #expect(try Membership(decoding: bytes) == membership)
            let cut = Bytes(bytes.prefix(Int.random(in: 0..<bytes.count, using: &generator)))
            #expect(throws: DecodingFailure.self) { try Membership(decoding: cut) }
        }
    }

    private struct Unexpected: Error {}
}
