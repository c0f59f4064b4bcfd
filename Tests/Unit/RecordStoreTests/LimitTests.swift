import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization
import Testing

/// Bounds of memory: what does not fit is refused whole, and alike everywhere.
@Suite struct LimitTests {
    private static let valueBytes = 1_000
    private static let recordBytes = valueBytes + 4 + Record.overheadBytes

    /// 100 records, put in no order; the later its key, the earlier its value in order.
    private func shard(_ limits: CommandLimits = .first) throws -> Shard {
        let shard = try Shard(limits: limits)
        var generator = SeededGenerator(seed: 5)
        print("seed 5")
        for number in (0..<100).shuffled(using: &generator) {
            let value = Bytes(repeating: UInt8(200 - number), count: Self.valueBytes)
            try shard.run(.put(PutRequest(key: key(number), value: value)))
        }
        return shard
    }

    private func key(_ number: Int) -> Bytes { bytes("k" + "\(1_000 + number)".dropFirst()) }

    private func room(records: Int) -> AnswerLimits {
        AnswerLimits(bytesMax: records * Self.recordBytes)
    }

    @Test func anAnswerThatDoesNotFitIsRefusedAndItsPagesAreNot() throws {
        let reader = try shard().store.makeReader()
        let everything = RangeRequest(range: .everything)
        #expect(try reader.range(everything, room(records: 100)).records.count == 100)
        let limits = room(records: 99)
        let refusal = RecordReadFailure.refused(.answerTooLarge(limit: limits.bytesMax))
        #expect(throws: refusal) { try reader.range(everything, limits) }
        // A read at a past revision gathers in another way.
        let past = RangeRequest(range: .everything, revision: Revision(100))
        #expect(try reader.range(past, limits).records.count == 99)
        #expect(throws: RecordReadFailure.self) { try reader.range(past, room(records: 98)) }
        var first = everything
        first.limit = 98
        let page = try reader.range(first, limits)
        #expect(page.records.count == 98 && page.count == 100 && page.more)
        var count = everything
        count.countOnly = true
        #expect(try reader.range(count, AnswerLimits(bytesMax: 0)).count == 100)
        var keys = everything
        keys.keysOnly = true
        let keysRoom = AnswerLimits(bytesMax: 100 * (4 + Record.overheadBytes))
        #expect(try reader.range(keys, keysRoom).records.count == 100)
    }

    /// The best ten of a hundred in the memory of some thirty.
    @Test(arguments: [RangeRequest.SortOrder.ascend, .descend])
    func sortingWithALimitHoldsLittle(order: RangeRequest.SortOrder) throws {
        let reader = try shard().store.makeReader()
        for target: RangeRequest.SortTarget in [.key, .version, .create, .mod, .value] {
            let all = try reader.range(
                RangeRequest(range: .everything, sortOrder: order, sortTarget: target))
            let few = try reader.range(
                RangeRequest(
                    range: .everything, limit: 10, sortOrder: order, sortTarget: target),
                room(records: 30))
            #expect(few.records == Array(all.records.prefix(10)), "\(target)")
            #expect(few.count == 100 && few.more)
        }
    }

    @Test func aLimitThatNoMemoryCouldHoldIsNone() throws {
        let reader = try shard().store.makeReader()
        for limit in [Int.max, .max - 1, 1 << 62] {
            for order: RangeRequest.SortOrder in [.none, .descend] {
                let found = try reader.range(
                    RangeRequest(range: .everything, limit: limit, sortOrder: order))
                #expect(found.records.count == 100 && !found.more)
            }
        }
    }

    /// Its client has gone. What would go on without it keeps a thread that others need.
    @Test func whatNobodyWaitsForEndsAtOnce() throws {
        let shard = try shard()
        let past = shard.store.revision
        try shard.run(put("k100", "1"))
        var reader = try shard.store.makeReader()
        reader.isAwaited = { false }
        let all = KeyRange.everything
        shard.engine.inject(.inputOutput("too far"), at: .iterate, after: 50)
        _ = try reader.range(RangeRequest(range: all))
        _ = try reader.range(RangeRequest(range: all, sortOrder: .descend, sortTarget: .mod))
        _ = try reader.range(RangeRequest(range: all, revision: past))
        _ = try reader.range(RangeRequest(range: all, revision: past, countOnly: true))
        let always = Compare(range: all, relation: .greater, target: .version(0))
        _ = try reader.compare(TxnRequest(compares: [always]))
    }

    @Test func queriesAndListsOfLeasesThatNobodyWaitsForEndAtOnce() throws {
        let shard = try Shard()
        for number in 0..<100 {
            try shard.run(.lease(.grant(LeaseID(Int64(1 + number)), seconds: 10)))
            try shard.run(
                .put(PutRequest(key: key(number), value: [], lease: 1, terms: [term("t", "1")])))
        }
        var reader = try shard.store.makeReader()
        reader.isAwaited = { false }
        shard.engine.inject(.inputOutput("too far"), at: .iterate, after: 50)
        let all = RecordQuery.Clause(anyOf: [TermMatch(name: bytes("t"), values: .prefix([]))])
        _ = try reader.query(RecordQuery(clauses: [all], limit: 1_000))
        // Part of what has been written since would look like all.
        let past = RecordQuery(clauses: [all], limit: 1_000, revision: .initial)
        let refusal = CommandRefusal.tooManyChanges(
            since: .initial, limit: QueryLimits().changesMax)
        #expect(throws: RecordReadFailure.refused(refusal)) { try reader.query(past) }
        _ = try reader.leases()
        _ = try reader.keys(of: LeaseID(1))
    }

    @Test func aListOfLeasesThatDoesNotFitIsRefused() throws {
        let shard = try Shard()
        for id in 1...3 { try shard.run(.lease(.grant(LeaseID(Int64(id)), seconds: 10))) }
        for number in 0..<2 {
            try shard.run(.put(PutRequest(key: key(number), value: [], lease: 1)))
        }
        let reader = try shard.store.makeReader()
        let leases = 3 * Lease.answerBytes
        #expect(try reader.leases(AnswerLimits(bytesMax: leases)).count == 3)
        #expect(throws: RecordReadFailure.refused(.answerTooLarge(limit: leases - 1))) {
            try reader.leases(AnswerLimits(bytesMax: leases - 1))
        }
        let keys = 2 * (Record.overheadBytes + key(0).count)
        #expect(try reader.keys(of: LeaseID(1), AnswerLimits(bytesMax: keys)).count == 2)
        #expect(throws: RecordReadFailure.refused(.answerTooLarge(limit: keys - 1))) {
            try reader.keys(of: LeaseID(1), AnswerLimits(bytesMax: keys - 1))
        }
    }

    @Test func rangesOfOneTransactionShareTheirRoom() throws {
        let reader = try shard().store.makeReader()
        let range = Operation.range(RangeRequest(range: .everything))
        let txn = TxnRequest(success: [range, .txn(TxnRequest(success: [range]))])
        #expect(throws: Never.self) { try reader.compare(txn, room(records: 200)) }
        #expect(throws: RecordReadFailure.self) { try reader.compare(txn, room(records: 199)) }
    }

    @Test func anAnswerInTheLogIsBoundedAlikeOnEveryReplica() throws {
        let limits = CommandLimits(answers: room(records: 50), changeBytesMax: 1 << 30)
        let refusal = CommandRefusal.answerTooLarge(limit: limits.answers.bytesMax)
        let shard = try shard(limits)
        let everything = KeyRange.everything
        let deletion = Operation.deleteRange(
            DeleteRangeRequest(range: everything, wantsPrevious: true))
        #expect(try shard.refusal(deletion) == refusal)
        let txn = Operation.txn(
            TxnRequest(success: [put("new", "1"), .range(RangeRequest(range: everything))]))
        #expect(try shard.refusal(txn) == refusal)
        // A refused command has left nothing.
        #expect(shard.store.revision == Revision(101))
        #expect(try shard.range(RangeRequest(range: everything)).count == 100)
        let quiet = Operation.deleteRange(DeleteRangeRequest(range: everything))
        #expect(try shard.result(quiet) == .deleteRange(deleted: 100, previous: []))
    }

    @Test func aCommandThatChangesTooMuchIsRefusedWhole() throws {
        let limits = CommandLimits(answers: room(records: 500), changeBytesMax: 120_000)
        let shard = try shard(limits)
        let deletion = Operation.deleteRange(DeleteRangeRequest(range: .everything))
        #expect(try shard.refusal(deletion) == .changeTooLarge(limit: 120_000))
        let nested = Operation.txn(TxnRequest(success: [.txn(TxnRequest(success: [deletion]))]))
        #expect(try shard.refusal(nested) == .changeTooLarge(limit: 120_000))
        #expect(try shard.range(RangeRequest(range: .everything)).count == 100)
        // In parts it is done.
        for part in ["k00", "k01", "k02", "k03", "k04", "k05", "k06", "k07", "k08", "k09"] {
            let request = DeleteRangeRequest(range: .prefix(bytes(part)))
            #expect(
                try shard.result(.deleteRange(request)) == .deleteRange(deleted: 10, previous: []))
        }
        #expect(try shard.range(RangeRequest(range: .everything)).count == 0)
    }

    @Test func aLargeCommandIsAnnouncedAndLeavesItsEventsOnDisk() throws {
        let shard = try Shard()
        func apply(_ operation: Operation) throws -> (isLarge: Bool, changes: ShardChanges) {
            let calls = Mutex<Int>(0)
            let next = entry(shard.store.appliedIndex.rawValue + 1, .operation(operation))
            let changes: ShardChanges = try shard.store.applySome(
                [next], capturing: true, isLarge: { calls.withLock { $0 += 1 } }
            ).changes
            return (calls.withLock { $0 > 0 }, changes)
        }
        for number in 0..<17 {
            let put = try apply(
                .put(PutRequest(key: key(number), value: Bytes(repeating: 7, count: 1 << 20))))
            #expect(!put.isLarge && put.changes.events.count == 1)
        }
        let reads: [Operation] = [
            .put(PutRequest(key: bytes("a"), value: [])), .range(RangeRequest(range: .everything)),
        ]
        #expect(try apply(.txn(TxnRequest(success: reads))).isLarge)
        let (isLarge, changes) = try apply(.deleteRange(DeleteRangeRequest(range: .everything)))
        #expect(isLarge && changes.events.isEmpty && changes.after == shard.store.revision)
    }

    /// Few entries can change much: the engine gets them in several batches, each with its own
    /// applied index.
    @Test func manyLargeEntriesAreAppliedInSeveralBatches() throws {
        let value = Bytes(repeating: 7, count: RecordStore.batchBytesMax / 4)
        let entries = (1...7).map {
            entry(UInt64($0), .operation(.put(PutRequest(key: bytes("k"), value: value))))
        }
        let shard = try Shard()
        let first = try shard.store.applySome(entries[...])
        #expect((2...4).contains(first.count))
        #expect(shard.store.appliedIndex == LogIndex(UInt64(first.count)))
        let rest = try shard.store.apply(entries)
        #expect(rest.map(\.index.rawValue) == Array(UInt64(first.count) + 1...7))
        #expect(shard.store.revision == Revision(8))
    }
}
