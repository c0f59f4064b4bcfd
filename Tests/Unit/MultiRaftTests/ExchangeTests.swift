import Consensus
import MultiRaft
import Primitives
import Testing

/// Moves and replacements change voters in one joint change. Replica `n` is on node `n`, and 4 succeeds 1.
@Suite struct ExchangeTests {
    private static let group = GroupID(GroupID.firstPlaced)

    private static func member(_ number: UInt64) -> Member {
        Member(ReplicaID(number), node: NodeID(number))
    }

    private static func view(_ voters: [UInt64], learners: [UInt64]) -> GroupView {
        GroupView(
            group: group,
            configuration: Configuration(
                voters: JointConfiguration(incoming: voters.map(ReplicaID.init)),
                learners: learners.map(ReplicaID.init),
                members: (voters + learners).sorted().map(member)),
            index: LogIndex(1), isCommitted: true)
    }

    private static func exchange(_ promoted: UInt64, for demoted: UInt64) -> GroupOrder.Change {
        .exchange(promoting: [member(promoted)], demoting: [member(demoted)])
    }

    private static func order(_ change: GroupOrder.Change) -> GroupOrder {
        GroupOrder(group: group, basis: LogIndex(1), change: change)
    }

    private static func move(voters: [UInt64] = [1, 2, 3]) -> Placement {
        var placement = Placement(name: "k", group: group, on: voters.map(NodeID.init), revision: 0)
        placement.replicas.append(
            .init(ReplicaID(4), on: NodeID(4), .joining, replaces: ReplicaID(1)))
        return placement
    }

    private func steps(_ placement: Placement, _ view: GroupView)
        -> [PlacementStep]
    {
        placement.nextSteps(
            seeing: view, in: Membership(members: []), zones: [:], isOverridden: false)
    }

    private static func replacing() -> Membership {
        var members = (1...4).map { ClusterMember(NodeID($0), role: .voter, addresses: []) }
        members[3].replaces = NodeID(1)
        return Membership(members: members)
    }

    @Test func aMoveExchangesTheVotersAndThenDropsTheOldReplica() {
        let (before, after) = (
            Self.view([1, 2, 3], learners: [4]), Self.view([2, 3, 4], learners: [1])
        )
        #expect(steps(Self.move(), before) == [.order(Self.order(Self.exchange(4, for: 1)))])
        var moved = Self.move()
        moved.set(.serving, of: ReplicaID(4))
        moved.set(.leaving, of: ReplicaID(1))
        #expect(steps(Self.move(), after) == [.record(moved)])
        #expect(steps(moved, after) == [.order(Self.order(.seat([.remove(ReplicaID(1))])))])
    }

    @Test func aMoveThatIsGivenUpAfterTheExchangeIsReversed() {
        var placement = Self.move()
        placement.set(.leaving, of: ReplicaID(4))
        #expect(
            steps(placement, Self.view([2, 3, 4], learners: [1])) == [
                .order(Self.order(Self.exchange(1, for: 4)))
            ])
    }

    @Test func anOnlyReplicaPromotesFirst() {
        let promotion = Self.order(.promote(Self.member(4)))
        #expect(steps(Self.move(voters: [1]), Self.view([1], learners: [4])) == [.order(promotion)])
    }

    @Test func aReplacedMemberStaysALearnerUntilItsSuccessorVotesEverywhere() {
        var done = Self.view([2, 3, 4], learners: [1])
        done.group = .system
        let pending = Self.view([1, 2, 3], learners: [4])
        #expect(
            Self.replacing().nextSteps(seeing: [done, pending]) == [
                .order(Self.order(Self.exchange(4, for: 1)))
            ])
    }

    @Test func aCancelledReplacementIsReversed() {
        let members = (1...4).map {
            ClusterMember(NodeID($0), role: $0 == 4 ? .leaving : .voter, addresses: [])
        }
        let steps = Membership(members: members).nextSteps(seeing: [
            Self.view([2, 3, 4], learners: [1])
        ])
        #expect(steps.first == .order(Self.order(Self.exchange(1, for: 4))))
    }

    @Test func aLeaderHandsOverBeforeItIsExchanged() throws {
        let world = World(nodes: 4, founders: 3, groups: 1, raft: RaftSettings(heartbeatTicks: 2))
        let group = GroupID(1)
        for _ in 0..<100 where !world.hasLeaders() { world.tickAll() }
        func order(_ change: GroupOrder.Change) throws -> OrderOutcome? {
            var outcome: OrderOutcome?
            world.event(try #require(world.leader(of: group))) { multi in
                let basis = multi.group(group)?.configurationIndex ?? .zero
                outcome = multi.carryOut(
                    GroupOrder(group: group, basis: basis, change: change), wallClock: 1_000)
            }
            world.tickAll(5)
            return outcome
        }
        let old = try #require(world.leader(of: group))
        let exchange = Self.exchange(4, for: UInt64(old))
        #expect(try order(exchange) == .notInStep)
        #expect(try order(.seat([.setLearner(Self.member(4))])) == .taken)
        var outcomes: [OrderOutcome?] = []
        for _ in 0..<20 where outcomes.last != .taken {
            outcomes.append(try order(exchange))
        }
        #expect(
            outcomes.contains {
                if case .refused(.transferInProgress)? = $0 { true } else { false }
            })
        let leader = try #require(world.leader(of: group))
        let view = try #require(world[leader].multi?.view(of: group))
        #expect(leader != old && view.isSettled && view.configuration.voters.incoming.count == 3)
        #expect(view.configuration.learners == [ReplicaID(UInt64(old))])
        #expect(world.violations == [])
    }
}
