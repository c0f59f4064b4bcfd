import Primitives
import RecordModel
import RecordStore
import Testing

@Suite struct LockTests {
    private let shard: Shard
    private let locked = CommandRefusal.locked(by: TransactionID(1))
    private let old = term("t", "old")
    private let new = term("t", "new")

    init() throws {
        shard = try Shard(.fhir)
        try shard.run(.derived(.begin(generation: 7, definition: [], replacing: 0)))
        try shard.run(put("k", "0", [old]))
    }

    private func indexed(
        _ key: String, _ derived: String, guarding: [String] = [], generation: UInt64 = 7
    ) -> TransactionPart {
        .indexed(
            TxnRequest(success: [put(key, "1")]), generation: generation,
            terms: [DerivedTerms(key: bytes(key), terms: [bytes(derived)])],
            guards: guarding.map {
                DerivedGuard(
                    keyPrefix: bytes("p"), clauses: [[.prefix(bytes($0))]], since: Revision(2))
            })
    }

    @Test func eachKindOfLockConflictsInBothOrders() throws {
        let seen = [RecordCheck.Version(key: bytes("k"), modRevision: Revision(2))]
        let (removal, holder) = (
            TransactionPart.writing(RecordWrite("k", nil)),
            TransactionPart.writing(RecordWrite("p", "1", [new]))
        )
        let guarded = indexed("g", "z", guarding: ["x"])
        let pairs: [(TransactionPart, TransactionPart)] = [
            (.writing(RecordWrite("k", "1")), removal),
            (.writing(RecordWrite("p", nil)), holder),
            (.writing(checks: [RecordCheck(.keys(.key(bytes("k"))), expected: seen)]), removal),
            (.writing(checks: [RecordCheck(.keys(.prefix(bytes("p"))))]), holder),
            (
                .writing(checks: [RecordCheck(.term(TermMatch(exactly: old)), expected: seen)]),
                removal
            ),
            (.writing(RecordWrite("a", "1", if: [.termUnused(new)])), holder),
            (
                .txn(
                    TxnRequest(compares: [
                        Compare(range: .key(bytes("k")), relation: .equal, target: .version(1))
                    ])), removal
            ),
            (.txn(TxnRequest(success: [get("p")])), holder),
            (
                .txn(
                    TxnRequest(guards: [
                        QueryGuard([.init(anyOf: [TermMatch(exactly: new)])], since: Revision(2))
                    ])), holder
            ),
            (guarded, indexed("p", "x")), (guarded, indexed("p", "y", generation: 6)),
            (guarded, holder),
        ]
        for (held, other) in pairs + pairs.map({ ($1, $0) }) {
            try shard.prepare(1, held)
            #expect(try shard.refusal(other.body) == locked, "\(held)")
            #expect(try shard.send(.preparing(2, other)) == .refused(locked), "\(held)")
            #expect(try shard.refusal(put("z", "1", [term("t", "other")])) == nil)
            try shard.send(.abort(TransactionID(1), preparedThrough: 9_000))
        }
        // Readers share their locks, and a guard lets other terms through.
        for number: UInt64 in [1, 2] { try shard.prepare(number, pairs[2].0) }
        try shard.prepare(3, guarded)
        #expect(try shard.refusal(indexed("p", "y").body) == nil)
    }

    @Test(arguments: [UInt64(7), 8]) func aFinishUsesOnlyCurrentDerivedTerms(generation: UInt64)
        throws
    {
        try shard.prepare(1, indexed("p", "x"))
        try shard.run(.derived(.begin(generation: generation, definition: [], replacing: 1)))
        try shard.finish(1, committed: 5_000)
        #expect(
            try shard.store.makeReader().unindexedKeys(
                prefix: bytes("p"), limit: 1
            ).isEmpty == (generation == 7))
    }

    @Test(arguments: [false, true]) func aRevisionLockLapses(isHeld: Bool) throws {
        func locking(_ key: String, since: Int64 = 1 << 62) -> TransactionPart {
            .txn(
                TxnRequest(
                    success: [put(key, "1")],
                    guards: [QueryGuard(RevisionLock.clauses, since: Revision(since))]))
        }
        #expect(
            try shard.send(.preparing(3, locking("a", since: 1)))
                == .failed(.txn(TxnResult(succeeded: false, results: []))))
        let time = try shard.prepare(1, isHeld ? locking("a") : .writing(RecordWrite("a", "1")))
        let other: TransactionPart = isHeld ? .writing(RecordWrite("b", "1")) : locking("b")
        let queued = try [locking("a"), .writing(RecordWrite("b", "1"))].map {
            try #require(LockRequest(.preparing(2, $0), holdsLocks: false))
        }
        #expect(queued[0].conflicts(with: queued[1]) && queued[1].conflicts(with: queued[0]))
        let end: UInt64 = time + RevisionLock.microsecondsMax
        #expect(try shard.refusal(other.body, stamp: end - 1) == locked)
        #expect(try shard.refusal(other.body, stamp: end) == nil)
        #expect(try shard.refusal(put("a", "2")) == locked)
        try shard.finish(1, committed: time + 1)
        #expect(try shard.contents == ["a=1", "b=1", "k=0"])
    }

    @Test func expiryAndExpungeWaitForALock() throws {
        try shard.run(.lease(.grant(LeaseID(5), seconds: 60)))
        for key in ["a", "b"] {
            try shard.run(.put(PutRequest(key: bytes(key), value: [], lease: 5)))
        }
        try shard.prepare(1, .writing(RecordWrite("b", "1")))
        let expiry = Command.Body.lease(.expire(LeaseID(5), generation: LogIndex(3), term: Term(1)))
        for body in [expiry, .expunge(key: bytes("b"))] {
            #expect(try shard.refusal(body) == locked)
        }
        #expect(try shard.contents == ["a=", "b=", "k=0"])
        try shard.finish(1, committed: 5_000)
        try shard.run(expiry)
        #expect(try shard.contents == ["b=1", "k=0"])
        try shard.prepare(2, .writing(RecordWrite("b", "2")))
        try shard.finish(2, committed: 6_000)
        try shard.run(.expunge(key: bytes("b")))
        #expect(try shard.rows(.transactions).isEmpty)
    }

    @Test func aCheckNamesTheRecordThatDiffers() throws {
        let cases: [(expected: [String: Int64], holder: String?, found: Int64)] = [
            (["k": 2], nil, 0), ([:], "k", 2), (["k": 3], "k", 2), (["k": 2, "k2": 2], "k2", 0),
        ]
        for scope in [RecordCheck.Scope.keys(.prefix(bytes("k"))), .term(TermMatch(exactly: old))] {
            for (expected, holder, found) in cases {
                let check = RecordCheck(
                    scope,
                    expected: expected.map { .init(key: bytes($0), modRevision: Revision($1)) })
                guard
                    case .write(let answer) = try shard.run(
                        .write(RecordBatch([], checks: [check]), nil)
                    ).result.get()
                else { throw Surprise("no batch") }
                let conflict = holder.map {
                    WriteConflict(
                        write: 0, condition: 0, modRevision: Revision(found), holder: bytes($0))
                }
                #expect(answer.outcome == conflict.map { .conflict($0) } ?? .written([]))
            }
        }
    }

    @Test func onlyReadsOfPreparedWritesAreRefused() throws {
        try shard.run(put("a", "0"))
        let time = try shard.prepare(
            1,
            .writing(
                RecordWrite("k", "1", [new]), RecordWrite("p", "1"),
                checks: [RecordCheck(.keys(.key(bytes("b"))))]))
        func query(_ term: IndexTerm) -> RecordQuery {
            RecordQuery(clauses: [.init(anyOf: [TermMatch(exactly: term)])], limit: 1)
        }
        let key = bytes("k")
        let blocked: [(RecordReader) throws -> Any?] = [
            { try $0.record(key) }, { try $0.positionedRecord(key, at: $0.revision) },
            { try $0.history(of: key, limit: 1) },
            { try $0.range(RangeRequest(range: .prefix(bytes("p")), countOnly: true)) },
            { try $0.query(query(old)) },
            { try $0.query(query(new)) }, { try $0.compare(TxnRequest(success: [get("p")])) },
            { try $0.exportRows() },
            { try $0.keys(in: .everything, limit: 3) },
            { try $0.forEachRecord(in: .everything) { _ in true } },
            { try $0.checkNoPreparedWrites() },
        ]
        let served: [(RecordReader) throws -> Any?] = [
            { try $0.record(bytes("b")) }, { try $0.record(key, at: Revision(2)) },
            { try $0.version(of: key, at: Revision(2)) },
            { try $0.query(query(term("t", "other"))) }, { try $0.keys(in: .everything, limit: 2) },
            { try $0.forEachRecord(in: .everything) { _ in false } },
        ]
        let plain = try shard.store.makeReader()
        var guarded = plain
        guarded.meetsPreparedWrites = true
        for reader in [guarded, try plain.at(moment: time)] {
            for read in blocked {
                #expect(throws: RecordReadFailure.refused(locked)) { try read(reader) }
            }
            for read in served { _ = try read(reader) }
        }
        guarded.preparedThrough = time - 1
        for reader in [plain, guarded, try plain.at(moment: time - 1)] {
            for read in blocked { _ = try read(reader) }
        }
    }
}
