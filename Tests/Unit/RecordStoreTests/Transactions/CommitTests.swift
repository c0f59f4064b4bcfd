import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// One group's side of two-phase commit.
@Suite struct CommitTests {
    private let shard: Shard
    private let first = TransactionID(1)
    private let part = TransactionPart.writing(RecordWrite("a", "1"))

    init() throws { shard = try Shard() }

    private func decide(
        _ number: UInt64, _ own: TransactionPart? = nil, prepared time: UInt64,
        _ session: TransactionCommand.Session? = nil
    ) throws -> TransactionResponse {
        try shard.send(
            .decide(
                TransactionID(number), own ?? part,
                .init(groups: [2], times: time...time, versions: 2), session))
    }

    @Test func aFinishWritesAtTheCommitTimeAsThePreparesActor() throws {
        try shard.prepare(1, part, by: "ann")
        #expect(try shard.contents == [] && shard.store.revision == .initial)
        #expect(try shard.send(.preparing(1, part)) == .refused(.locked(by: first)))
        #expect(try shard.finish(1, committed: 5_000) == .finished(Revision(2)))
        let version = try shard.store.makeReader().history(of: bytes("a"), limit: 1).first
        #expect(version?.timestamp.microseconds == 5_000 && version?.actor == "ann")
        #expect(version?.transaction == TransactionMark(nonce: 1, versions: 5, delay: 1))
        // The leader's clock is still at 1,004.
        #expect(try shard.run(put("a", "2")).timestamp.microseconds == 5_002)
        #expect(try shard.finish(1, committed: 5_000) == .done)
        try shard.prepare(1, part)
        #expect(try shard.finish(1, committed: 5_000) == .done, "a late duplicate of the prepare")
        #expect(try shard.contents == ["a=2"] && shard.status.isSettled)
        let found = try shard.store.makeReader().respond(
            to: .revisions([bytes("a"), bytes("b")], time: 5_000))
        #expect(found == .revisions([Revision(2), .none]))
    }

    @Test func abortsAndFailedPartsLeaveNoRows() throws {
        let time = try shard.prepare(1, part)
        try shard.send(.abort(first, preparedThrough: time - 1))
        #expect(shard.status.prepared.map(\.id) == [first], "the abort of an earlier prepare")
        try shard.send(.abort(first, preparedThrough: time))
        let failing = TransactionPart.writing(
            RecordWrite("b", "1"), RecordWrite("a", "1", if: [.version(1)]))
        let failed = TransactionResponse.failed(
            .batch(.conflict(WriteConflict(write: 1, condition: 0, modRevision: .none))))
        #expect(try shard.send(.preparing(2, failing)) == failed)
        #expect(try decide(3, failing, prepared: 1) == failed)
        let unsupported = [
            TxnRequest(failure: [put("a", "1")]),
            TxnRequest(success: [.put(PutRequest(key: [1], value: [], lease: 1))]),
            TxnRequest(success: [.deleteRange(DeleteRangeRequest(range: .prefix([1])))]),
        ]
        for txn in unsupported {
            guard case .refused(.malformed) = try shard.send(.preparing(4, .txn(txn))) else {
                throw Surprise("\(txn)")
            }
        }
        #expect(
            try dump(shard.engine, without: [.applied, .removal]).isEmpty && shard.status.isSettled)
    }

    @Test func aDecisionIsFinal() throws {
        #expect(
            try shard.send(.resolve(TransactionID(2), preparedAt: 4_000))
                == .aborted(through: 4_000))
        #expect(try decide(2, prepared: 4_000) == .aborted(through: 4_000))
        let commit = TransactionCommit(time: 5_001, versions: 3)
        guard case .decided(_, commit, Revision(2)) = try decide(1, prepared: 5_000) else {
            throw Surprise("undecided")
        }
        #expect(try decide(1, prepared: 5_000) == .committed(commit))
        #expect(try shard.send(.resolve(first, preparedAt: 5_000)) == .committed(commit))
        let (reader, decision) = (
            try shard.store.makeReader(),
            TransactionDecision(id: first, commit: commit, groups: [2], firstPrepare: 5_000)
        )
        #expect(try reader.respond(to: .decisions(after: nil)) == .decisions([decision]))
        #expect(try reader.respond(to: .decisions(after: first)) == .decisions([]))
        try shard.send(.forget([first, first]))
        #expect(try decide(1, prepared: 5_000) == .aborted(through: 5_000))
        #expect(try shard.send(.resolve(first, preparedAt: 5_000)) == .forgotten)
        #expect(
            try shard.rows(.transactions).isEmpty && shard.status.isSettled
                && shard.store.revision == Revision(2))
    }

    @Test func aTokenHasOneResponse() throws {
        let remote = WriteReceipt(existed: true, createRevision: Revision(7), version: 2).written(
            at: .none)
        var session = TransactionCommand.Session(
            token: SessionToken(session: LeaseID(5), sequence: 1, answeredThrough: 0),
            fingerprint: 1, receipts: [remote, nil])
        #expect(try decide(1, prepared: 1, session) == .refused(.sessionNotFound(LeaseID(5))))
        try shard.run(.lease(.openSession(LeaseID(5), seconds: 60)))
        #expect(try shard.send(.reject(session, nil)) == .done)
        _ = try decide(1, prepared: 5_000, session)
        let stored = BatchAnswer(
            revision: Revision(2), timestamp: HybridTimestamp(microseconds: 5_001),
            outcome: .written([
                remote, WriteReceipt(existed: false, createRevision: Revision(2), version: 1),
            ]))
        #expect(try decide(2, prepared: 6_000, session) == .responded(stored))
        #expect(try shard.send(.reject(session, .tooLarge(limit: 1))) == .responded(stored))
        session.fingerprint = 2
        #expect(try decide(3, prepared: 6_000, session) == .refused(.tokenReused(sequence: 1)))
        session.token.sequence = 2
        let rejected = try shard.send(.reject(session, .tooLarge(limit: 1)))
        #expect(
            try decide(4, prepared: 6_000, session) == rejected
                && shard.store.revision == Revision(2))
    }

    @Test(arguments: [CommandRefusal.noSpace, .corrupt, .closed])
    func aFinishPassesAlarmsAndFences(refusal: CommandRefusal) throws {
        try shard.prepare(1, part)
        guard case .transferMismatch = try shard.step(.begin(cursor: [])) else {
            throw Surprise("became a target")
        }
        if refusal == .closed {
            try shard.step(.fence)
        } else {
            try shard.run(
                .alarms(
                    ShardAlarms(
                        revision: Revision(5), active: refusal == .noSpace ? .noSpace : .corrupt)))
        }
        let other = TransactionPart.writing(RecordWrite("b", "1"))
        #expect(try shard.send(.preparing(2, other)) == .refused(refusal))
        #expect(try decide(2, other, prepared: 1) == .refused(refusal))
        #expect(try shard.finish(1, committed: 5_000) == .finished(Revision(2)))
    }

    @Test func preparedTransactionsAreLimited() throws {
        try shard.prepare(1, part)
        let empty = try AppliedState.load(from: shard.engine.makeReadView(), shard.store.layout)
        var (many, large) = (empty, empty)
        many.transactions.prepared = Array(
            repeating: shard.status.prepared[0], count: TransactionLimits.preparedMax)
        large.transactions.prepared[0].bytes = TransactionLimits.preparedBytesMax
        for state in [many, large] {
            var batch = WriteBatch()
            batch.put(KeyLayout.applied(shard.store.group), state.encode(group: shard.store.group))
            try shard.engine.commit(batch)
            #expect(
                try Shard(engine: shard.engine).send(.preparing(2, .writing(RecordWrite("b", "1"))))
                    == .refused(.locked(by: first)))
        }
    }

    @Test func locksAndDecisionsSurviveARestartAndASnapshot() throws {
        _ = try decide(2, prepared: 1)
        try shard.prepare(1, part)
        let (restarted, receiver) = try (Shard(engine: shard.engine), Shard())
        try receiver.prepare(3, part)
        try GroupSnapshotTests.copy(shard, to: receiver)
        for replica in [restarted, receiver] {
            #expect(try replica.status == shard.status && replica.rows(.transactions).count == 2)
            #expect(try replica.refusal(put("a", "2")) == .locked(by: first))
            #expect(try replica.finish(1, committed: 5_000) == .finished(Revision(3)))
        }
        #expect(restarted.store.effectDigest == receiver.store.effectDigest)
    }

    @Test(arguments: [false, true])
    func anUnlockedTransactionIsComparedWithItsDecision(hasCommitted: Bool) throws {
        let time = try shard.prepare(1, part)
        try shard.send(.dismiss(first))
        try shard.send(.unlock(first))
        #expect(try shard.refusal(put("a", "2")) == nil)
        // A duplicate of the prepare takes no locks.
        try shard.send(.preparing(1, part))
        let contents = try shard.contents
        let (restarted, receiver) = try (Shard(engine: shard.engine), Shard())
        try GroupSnapshotTests.copy(shard, to: receiver)
        for replica in [restarted, receiver] {
            try replica.send(.dismiss(first))
            #expect(
                replica.status.prepared.isEmpty
                    && replica.status.overridden.map(\.state) == [.unlocked])
            if hasCommitted { #expect(try replica.finish(1, committed: time + 1) == .done) }
            try replica.send(.abort(first, preparedThrough: time))
            #expect(replica.status.overridden.map(\.state) == (hasCommitted ? [.contradicted] : []))
            try IntegrityTests.check(replica)
            try replica.send(.dismiss(first))
            #expect(try replica.status.isSettled && replica.rows(.transactions).isEmpty)
            #expect(try replica.contents == contents)
        }
    }

    @Test func aFinishedTransactionIsFoundWhileItsHistoryIsKept() throws {
        let time = try shard.prepare(1, part)
        try shard.prepare(2, .writing(RecordWrite("b", "1")))
        try shard.finish(1, committed: time + 1)
        func search() throws -> TransactionResponse {
            try shard.store.makeReader().respond(to: .commits([1, 2], after: time, from: []))
        }
        var (found, lost) = (CommitPage(), CommitPage())
        (found.commits, lost.hasAllHistory) = (
            [1: TransactionCommit(time: time + 1, versions: 5)], false
        )
        try shard.run(put("a", "2"))
        #expect(try search() == .commits(found))
        try shard.run(.compact(through: shard.store.revision))
        #expect(try search() == .commits(lost))
    }

    @Test(arguments: [false, true]) func aMissingRowIsDamage(isFinished: Bool) throws {
        try shard.prepare(1, part)
        if isFinished { try shard.finish(1, committed: 5_000) }
        try IntegrityTests.check(shard)
        var batch = WriteBatch()
        for row in try shard.rows(.transactions) { batch.delete(row) }
        try shard.engine.commit(batch)
        #expect(throws: RecordStoreError.self) { try IntegrityTests.check(shard) }
    }

    /// docs/formats/transactions.md, "Worked example". The values are compared without their checksums.
    @Test func theWorkedExampleIsEncodedAsDocumented() throws {
        func rows(_ table: Table) throws -> Bytes {
            try dump(shard.engine).filter { $0[0][0] == table.rawValue }.flatMap {
                $0[0] + $0[1].dropLast(4)
            }
        }
        let id = "0000000000000001 0000000000000007"
        #expect(
            TransactionRequest.apply(.preparing(7, part)).encoded
                == hex("04 01 \(id) 01 01 0161 01 0131 00 00 00 00 09 d00f 00"))
        try shard.prepare(7, part)
        #expect(
            try rows(.transactions)
                == hex(
                    "0e 00000001 01 \(id) 01 01 0161 00 00 00 0000000000000000 01 0161 01 0131 00 00 00 00 00 00"
                ))
        try shard.finish(7, committed: 2_000, stamp: 2_300)
        #expect(
            try rows(.current)
                == hex(
                    "01 00000001 61 0001 04 20 02 00 d00f 00 0700000000000000 05 ac02 02 01 00 00 0131"
                ))
        #expect(
            try rows(.transactions)
                == hex(
                    "0e 00000001 03 03 00000000000007d0 000000000000012c 0000000000000002 00000000 01"
                ))
    }
}
