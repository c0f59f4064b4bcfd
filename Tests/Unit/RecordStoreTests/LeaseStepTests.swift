import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Testing

/// The end of a lease that has more keys than one command may delete.
@Suite struct LeaseStepTests {
    private let one = LeaseID(1)
    /// The deletion of one of the tests' records counts for 730 bytes.
    private static let keysAtOnce = 320
    private static let keysPerStep = 10
    private let limits = CommandLimits(answers: .read, changeBytesMax: 730 * keysAtOnce)
    private let everything = RangeRequest(range: .everything)

    private func key(_ number: Int) -> Bytes { bytes("k\(1_000 + number)") }

    private func put(_ number: Int, lease: Int64, valueBytes: Int = 1) -> Operation {
        .put(
            PutRequest(
                key: key(number), value: Bytes(repeating: 1, count: valueBytes), lease: lease))
    }

    private func shard(keys: Int, _ grant: LeaseCommand? = nil) throws -> Shard {
        let shard = try Shard(limits: limits)
        try shard.run(.lease(grant ?? .grant(one, seconds: 10)))
        for number in 0..<keys { try shard.run(put(number, lease: 1)) }
        return shard
    }

    private func count(_ shard: Shard) throws -> Int { try shard.range(everything).count }

    private func nextStep(_ shard: Shard) throws -> Command.Body {
        let lease = try #require(try shard.store.leases().first)
        return .lease(.inSteps(.expire(lease.id, generation: lease.generation, term: Term(1))))
    }

    @Test func keysThatOneCommandCouldDeleteGoAtOneRevision() throws {
        let shard = try shard(keys: Self.keysAtOnce)
        let revision = shard.store.revision
        let outcome = try shard.run(.lease(.inSteps(.revoke(one))))
        #expect(outcome.result == .success(.lease(.ended)))
        #expect(outcome.revision == revision.next)
        #expect(try count(shard) == 0)
    }

    @Test func moreKeysGoInStepsUnderTheRevokersName() throws {
        var left = Self.keysAtOnce + 1
        let shard = try shard(keys: left)
        var outcome = try shard.run(.lease(.inSteps(.revoke(one))), by: "ann")
        while outcome.result == .success(.lease(.ending)) {
            left -= Self.keysPerStep
            try #require(try count(shard) == left)
            outcome = try shard.run(try nextStep(shard))
        }
        #expect(outcome.result == .success(.lease(.ended)))
        #expect(left == 1)
        #expect(try count(shard) == 0)
        #expect(try shard.rows(.leases).isEmpty)
        #expect(try shard.rows(.leaseKeys).isEmpty)
        let last = try shard.store.makeReader().history(of: key(Self.keysAtOnce), limit: 1).first
        #expect(last?.actor == "ann")
    }

    /// The log of an earlier release is replayed as that release applied it.
    @Test func onlyTheCommandOfLevelSixTakesSteps() throws {
        #expect(entry(1, .lease(.inSteps(.revoke(one)))).semantics == ClusterLevel.six.semantics)
        #expect(entry(1, .lease(.revoke(one))).semantics == .first)
        let shard = try shard(keys: 400)
        #expect(try shard.run(.lease(.revoke(one))).result == .success(.lease(.ended)))
        #expect(try count(shard) == 0)
    }

    @Test func onlyAnEndTakesSteps() {
        for inner in [LeaseCommand.grant(one, seconds: 1), .inSteps(.revoke(one))] {
            let id = ProposalID(node: NodeID(1), incarnation: 1, sequence: 1)
            let encoded = Command(id: id, body: .lease(.inSteps(inner))).encode()
            #expect(throws: DecodingFailure.self) { try Command(decoding: encoded) }
        }
    }

    @Test func anEndingLeaseIsNeitherUsedNorRevived() throws {
        let shard = try shard(keys: 400, .openSession(one, seconds: 10))
        try shard.run(.lease(.inSteps(.closeSession(one))))
        let lease = try #require(try shard.store.leases().first)
        #expect(lease.isEnding)
        #expect(try shard.refusal(put(0, lease: 1)) == .leaseNotFound(1))
        #expect(try shard.refusal(.lease(.grant(one, seconds: 5))) == .leaseExists(one))
        #expect(try shard.refusal(.lease(.closeSession(one))) == .sessionNotFound(one))
        let renewal = LeaseCommand.renew(one, generation: lease.generation, term: Term(1))
        #expect(try shard.refusal(.lease(renewal)) == .leaseDecisionStale(one))
        let checkpoint = LeaseCheckpoint(id: one, generation: lease.generation, remainingSeconds: 1)
        try shard.run(.lease(.checkpoint([checkpoint], term: Term(1))))
        #expect(try shard.store.leases() == [lease])
        // Splits and recovery points carry leases in this form.
        let copied = try KeyspaceMetadata(decoding: KeyspaceMetadata(leases: [lease]).encoded[...])
        #expect(copied.leases.map(\.isEnding) == [true])

        var clock = LeaseClock(leases: [lease], now: MonotonicTime(nanoseconds: 0))
        let now = MonotonicTime(nanoseconds: 5)
        #expect(clock.advanced(now: now) == [])
        _ = clock.leadershipBegan(in: Term(2), now: now)
        #expect(clock.keptAlive(7, one, confirmedIn: Term(2), now: now) == [.answer(7, .notFound)])
        #expect(
            clock.advanced(now: now)
                == [.propose(.expire(one, generation: lease.generation, term: Term(2)))])
    }

    /// The real clock drives the steps, between restarts, lost proposals and other writes. The model is a dictionary.
    @Test(arguments: 0..<8 as Range<UInt64>)
    func theLeaderEndsItWhateverComesBetween(seed: UInt64) throws {
        var chance = SeededGenerator(seed: seed)
        var shard = try shard(keys: 400)
        var model = Dictionary(uniqueKeysWithValues: (0..<400).map { (key($0), Int64(1)) })
        // One that is larger than a step.
        try shard.run(put(Int.random(in: 0..<400, using: &chance), lease: 1, valueBytes: 20_000))
        var now = MonotonicTime(nanoseconds: 0)
        func leader() throws -> LeaseClock {
            var clock = LeaseClock(leases: try shard.store.leases(), now: now)
            _ = clock.leadershipBegan(in: Term(1), now: now)
            return clock
        }
        var clock = try leader()
        for _ in 0..<300 where clock.count > 0 {
            now = MonotonicTime(nanoseconds: now.nanoseconds + 1_000_000_000)
            let number = Int.random(in: 0..<400, using: &chance)
            if number % 3 == 0 {
                try shard.run(put(number, lease: 0))
                model[key(number)] = 0
            } else if number % 23 == 0 {
                shard = try Shard(engine: shard.engine, limits: limits)
                clock = try leader()
            }
            for case .propose(let command) in clock.advanced(now: now) {
                guard number % 5 != 0 else {
                    _ = clock.proposalFailed(command, now: now)
                    continue
                }
                let step = entry(shard.store.appliedIndex.rawValue + 1, .lease(.inSteps(command)))
                for change in try shard.store.apply([step]).flatMap(\.leaseChanges) {
                    _ = clock.changed(change, now: now)
                }
                let gone = model.count - (try count(shard))
                try #require(1...Self.keysPerStep ~= gone)
                let leased = model.filter { $0.value == 1 }.keys.sorted {
                    $0.lexicographicallyPrecedes($1)
                }
                for key in leased.prefix(gone) { model[key] = nil }
            }
            clock.checkInvariants()
            let stored = try shard.range(everything).records.map { ($0.key, $0.lease) }
            try #require(Dictionary(uniqueKeysWithValues: stored) == model)
            _ = try shard.store.checkRows(from: [], bytesTarget: number % 16 == 0 ? .max : 0)
        }
        #expect(clock.count == 0)
        #expect(!model.values.contains(1))
    }

    @Test func deletionsCountAsReadsInATransactionOfManyRanges() {
        func txn(_ count: Int) -> Operation {
            let deletion = Operation.deleteRange(DeleteRangeRequest(range: .everything))
            return .txn(TxnRequest(success: Array(repeating: deletion, count: count)))
        }
        #expect(txn(128).rangesRead.isEmpty)
        #expect(Operation.txn(TxnRequest(success: [txn(100), txn(29)])).rangesRead.count == 129)
    }
}
