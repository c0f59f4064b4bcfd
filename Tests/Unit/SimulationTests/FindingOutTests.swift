import Consensus
import Primitives
import Testing

@testable import Simulation

/// Where a disk may be rolled back: "under each configuration that any log may hold, every majority with
/// the replica has another member that durably remembers a start that the image has not seen"
/// (`DamageBudget`).
@Suite struct FindingOutTests {
    private func remember(_ seat: Seat, incarnation: UInt64, start: UInt64 = 9, at peer: Seat) {
        let record = PeerRecord(
            replica: seat.replica, incarnation: incarnation, start: start, lastIndex: .zero,
            lastTerm: .zero)
        peer.ledger = Ledger(
            hardState: HardState(), base: .zero, baseTerm: .zero, terms: [], peers: [record])
    }

    private func seats(_ world: World) -> [Seat] {
        world.nodes[..<world.founders].map { $0.seats[0] }
    }

    private func isFoundOut(_ seat: Seat, backTo incarnation: UInt64, in world: World) -> Bool {
        world.isFoundOut(seat, .rolledBack(to: incarnation), leaving: seat.ledger)
    }

    @Test(arguments: [(3, 2), (5, 3)])
    func everyMajorityMustRemember(founders: Int, needed: Int) {
        let world = MatrixScene.world(founders, seed: 1)
        let seats = seats(world)
        for (count, peer) in seats.dropFirst().enumerated() {
            #expect(isFoundOut(seats[0], backTo: 1, in: world) == (count >= needed))
            remember(seats[0], incarnation: 2, at: peer)
        }
        #expect(isFoundOut(seats[0], backTo: 1, in: world))
        #expect(!isFoundOut(seats[0], backTo: 2, in: world))
    }

    @Test func aStartWithoutANumberProvesNothing() {
        let world = MatrixScene.world(3, seed: 1)
        let seats = seats(world)
        for peer in seats.dropFirst() { remember(seats[0], incarnation: 2, start: 0, at: peer) }
        #expect(!isFoundOut(seats[0], backTo: 1, in: world))
        for peer in seats.dropFirst() {
            remember(seats[0], incarnation: PeerRecord.quarantined, start: 0, at: peer)
        }
        #expect(isFoundOut(seats[0], backTo: 1, in: world), "they know that it has been found out")
    }

    @Test func aConfigurationThatAnyLogHoldsCounts() {
        let world = MatrixScene.world(5, seed: 1)
        let seats = seats(world)
        for peer in seats[1...3] { remember(seats[0], incarnation: 2, at: peer) }
        #expect(isFoundOut(seats[0], backTo: 1, in: world))
        // A majority without any that remembers.
        let name = Checks.EntryName(index: LogIndex(4), term: Term(1))
        world.checks.groups[0].configurations[name] = Configuration(
            voters: [seats[0].replica, seats[4].replica])
        #expect(!isFoundOut(seats[0], backTo: 1, in: world))
        // Who is given up answers nobody.
        seats[4].isGivenUp = true
        #expect(isFoundOut(seats[0], backTo: 1, in: world))
    }

    @Test func nobodyIsLostThenWhoseMemoryIsNeeded() {
        let world = MatrixScene.world(5, seed: 1)
        let seats = seats(world)
        for peer in seats[1...3] { remember(seats[0], incarnation: 2, at: peer) }
        seats[0].forgetting = .rolledBack(to: 1)
        #expect(world.areFoundOut(without: [seats[4]]))
        #expect(!world.areFoundOut(without: [seats[3]]))
        #expect(!world.mayLose([seats[3]]))
        #expect(
            !world.areFoundOut(
                0, under: JointConfiguration(incoming: [seats[0].replica, seats[4].replica])))
        seats[0].isGivenUp = true
        #expect(world.areFoundOut(without: [seats[3]]))
    }

    private func ledger(_ terms: [UInt64], term: UInt64, peers: [PeerRecord] = []) -> Ledger {
        Ledger(
            hardState: HardState(term: Term(term), vote: nil, commitIndex: .zero), base: .zero,
            baseTerm: .zero, terms: terms.map { Term($0) }, peers: peers)
    }

    /// Only what others durably remember to have been acknowledged shows that a log's end is gone.
    @Test func aLostEndIsFoundOutByWhatWasAcknowledged() {
        let world = MatrixScene.world(3, seed: 1)
        let seats = seats(world)
        let record = PeerRecord(
            replica: seats[0].replica, incarnation: 1, start: 9, term: Term(2),
            lastIndex: LogIndex(3), lastTerm: Term(2))
        for peer in seats.dropFirst() { peer.ledger = ledger([1, 2, 2], term: 2, peers: [record]) }
        func isFoundOut(_ left: Ledger) -> Bool {
            world.isFoundOut(seats[0], .lostEnd, leaving: left)
        }
        #expect(isFoundOut(ledger([1, 2], term: 2)))
        #expect(isFoundOut(ledger([1, 2, 2], term: 1)))
        #expect(!isFoundOut(ledger([1, 2, 2], term: 2)), "the vote alone is gone")
        seats[2].ledger = ledger([1, 2, 2], term: 2)
        #expect(!isFoundOut(ledger([1, 2], term: 2)), "the third knows nothing")
    }

    /// Three replicas that have acknowledged three entries in term 2, two of them committed.
    private func cluster() -> (world: World, seats: [Seat]) {
        let world = MatrixScene.world(3, seed: 1)
        let seats = seats(world)
        world.checks.groups[0].committed = [Term(1), Term(2)]
        for seat in seats {
            seat.ledger = ledger([1, 2, 2], term: 2)
            seat.acknowledged = [Term(2): LogIndex(3)]
        }
        return (world, seats)
    }

    private func end(_ index: UInt64, _ term: UInt64) -> Forgetting {
        .unneededEnd(CommittedPlace(index: LogIndex(index), term: Term(term)))
    }

    /// "the others in it have the entry, and refuse"
    @Test func aLostEndThatIsCommittedIsNotNeededWhereAllMajoritiesHaveIt() {
        let (world, seats) = cluster()
        let left = ledger([1], term: 2)
        #expect(world.forgetsEnd(of: seats[0], leaving: left) == end(2, 2))
        seats[2].ledger = left
        #expect(world.forgetsEnd(of: seats[0], leaving: left) == nil, "the third would vote, too")
        // What is not committed may be gone everywhere.
        let committed = ledger([1, 2], term: 2)
        #expect(world.forgetsEnd(of: seats[0], leaving: committed) == end(0, 0))
        seats[2].ledger = committed
        #expect(world.forgetsEnd(of: seats[0], leaving: left) == end(2, 2))
        seats[0].forgetting = end(2, 2)
        seats[0].ledger = left
        #expect(!world.areFoundOut(without: [seats[2]]))
        seats[0].ledger = committed
        #expect(world.areFoundOut(without: [seats[2]]), "it has been given what it lacked")
    }

    @Test func aTermOrAVoteThatIsLostMayBeNeeded() {
        let (world, seats) = cluster()
        #expect(world.forgetsEnd(of: seats[0], leaving: ledger([1, 2], term: 1)) == nil)
        seats[0].ledger.hardState.vote = seats[1].replica
        #expect(world.forgetsEnd(of: seats[0], leaving: ledger([1, 2], term: 2)) == nil)
    }

    /// "A leader counts what it has acknowledged to it, and may yet commit that."
    @Test func nobodyLeadsWhoCountsOnALostEnd() throws {
        let (world, seats) = cluster()
        let group = world.specs[0].id
        var raft = try RaftGroup(
            group: group, replica: seats[1].replica,
            settings: RaftSettings(registersStarts: false),
            restored: RestoredState(
                hardState: HardState(term: Term(1), vote: nil, commitIndex: .zero),
                configuration: Configuration(voters: [seats[1].replica]), log: .empty,
                appliedIndex: .zero, incarnation: 1), seed: 1)
        while raft.role != .leader {
            if let ticket = raft.ticked().append?.ticket { _ = raft.appended(ticket) }
        }
        #expect(raft.term == Term(2))
        seats[1].last = Glance(raft)
        seats[1].isRunning = true
        let left = ledger([1, 2], term: 2)
        #expect(world.forgetsEnd(of: seats[0], leaving: left) == nil)
        seats[0].acknowledged = [Term(2): LogIndex(2)]
        #expect(world.forgetsEnd(of: seats[0], leaving: left) == end(0, 0), "it was never told")
        seats[0].acknowledged = [Term(2): LogIndex(3)]
        world.checks.groups[0].committed.append(Term(2))
        #expect(world.forgetsEnd(of: seats[0], leaving: left) == end(3, 2), "it is committed")
    }

    /// Whoever commits the entry has it from others: a leader that still counted this replica would be wrong.
    @Test func aLostEndThatNobodyNeedsCountsForNoQuorum() {
        let (world, seats) = cluster()
        seats[0].ledgerBeforeLoss = seats[0].ledger
        seats[0].ledger = ledger([1, 2], term: 2)
        for (forgetting, counts) in [(Forgetting.lostEnd, true), (end(2, 2), false)] {
            seats[0].forgetting = forgetting
            #expect(world.hasHad(LogIndex(3), Term(2), seats[0]) == counts)
            #expect(world.hasHad(LogIndex(2), Term(2), seats[0]))
        }
    }

    /// It would take what the peer says in its later start for the word of the earlier one.
    @Test func theStartsOfPeersAreNotForgotten() {
        func record(_ incarnation: UInt64, start: UInt64) -> PeerRecord {
            PeerRecord(
                replica: ReplicaID(2), incarnation: incarnation, start: start, lastIndex: .zero,
                lastTerm: .zero)
        }
        let known = ledger([1], term: 1, peers: [record(4, start: 9)])
        for (left, isEnough) in [
            ([], false), ([record(3, start: 8)], false), ([record(4, start: 7)], false),
            ([record(4, start: 9)], true), ([record(5, start: 7)], true),
        ] as [([PeerRecord], Bool)] {
            #expect(known.remembersNoMore(than: left) == isEnough)
        }
    }

    @Test func whoHasBeenGivenAllThatIsCommittedIsNoneTheWorse() {
        let world = MatrixScene.world(3, seed: 1)
        let seat = seats(world)[0]
        world.checks.groups[0].committed = [Term(1), Term(2)]
        seat.ledgerBeforeLoss = ledger([1, 2, 2], term: 2)
        seat.forgetting = .lostEnd
        for (left, hasAll) in [
            (ledger([1], term: 2), false), (ledger([1, 2], term: 1), false),
            (ledger([1, 2], term: 2), true), (ledger([1, 2, 3], term: 3), true),
        ] {
            seat.ledger = left
            #expect(world.hasAllBack(seat) == hasAll)
        }
        seat.forgetting = .rolledBack(to: 1)
        #expect(!world.hasAllBack(seat), "another disk has made the starts since")
    }
}
