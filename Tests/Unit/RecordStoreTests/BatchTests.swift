import Primitives
import RecordModel
import RecordStore
import Testing

@Suite struct BatchTests {
    private func write(
        _ key: String, _ value: String?, _ terms: [IndexTerm] = [], type: String = "",
        if conditions: RecordCondition...
    ) -> RecordWrite {
        RecordWrite(
            key: bytes(key),
            change: value.map {
                .put(value: bytes($0), contentType: bytes(type), terms: terms)
            } ?? .delete, conditions: conditions)
    }

    private func answer(_ shard: Shard, _ writes: RecordWrite...) throws -> BatchAnswer {
        guard case .write(let answer) = try shard.run(.write(RecordBatch(writes), nil)).result.get()
        else { throw Surprise("a batch was answered with another result") }
        return answer
    }

    @Test func aBatchIsOneRevisionAndItsRecordsAreEtcdsToo() throws {
        let shard = try Shard()
        try shard.run(put("b", "old"))
        let written = try answer(
            shard, write("a", "1", [term("t", "x")], type: "text/plain"), write("b", nil),
            write("c", nil))
        #expect(written.revision == Revision(3))
        #expect(
            written.outcome
                == .written([
                    WriteReceipt(existed: false, createRevision: Revision(3), version: 1),
                    WriteReceipt(existed: true, createRevision: Revision(2), version: 1),
                    WriteReceipt(existed: false, createRevision: .none, version: 0),
                ]))
        let record = try #require(try shard.store.makeReader().record(bytes("a")))
        #expect(record.contentType == bytes("text/plain"))
        #expect(record.terms == [term("t", "x")])
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["a=1"])
        // An etcd put is a new version without terms and content type.
        try shard.run(put("a", "2"))
        let after = try #require(try shard.store.makeReader().record(bytes("a")))
        #expect((after.version, after.createRevision) == (2, Revision(3)))
        #expect(after.terms.isEmpty && after.contentType.isEmpty)
    }

    @Test func nothingIsDoneWhenOneConditionFails() throws {
        let shard = try Shard()
        try shard.run(put("k", "1"))
        let conflict = try answer(
            shard, write("a", "1"), write("k", "2", if: .version(1), .modRevision(Revision(7))))
        #expect(
            conflict.outcome
                == .conflict(WriteConflict(write: 1, condition: 1, modRevision: Revision(2))))
        #expect(conflict.revision == Revision(2))
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=1"])
    }

    @Test func aTermCanBeRequiredToBeUnusedOrHeldByOneRecord() throws {
        let shard = try Shard()
        let nhs = term("nhs", "999")
        func conflict(_ write: RecordWrite) throws -> WriteConflict? {
            guard case .conflict(let found) = try answer(shard, write).outcome else { return nil }
            return found
        }
        #expect(try conflict(write("a", "1", [nhs], if: .termHeldByThisOnly(nhs))) != nil)
        #expect(try conflict(write("a", "1", [nhs], if: .termUnused(nhs))) == nil)
        #expect(try conflict(write("b", "1", [nhs], if: .termUnused(nhs)))?.holder == bytes("a"))
        #expect(
            try conflict(write("b", "1", [nhs], if: .termHeldByThisOnly(nhs)))?.holder == bytes("a")
        )
        #expect(try conflict(write("a", "2", [nhs], if: .termHeldByThisOnly(nhs))) == nil)
        #expect(try conflict(write("b", "1", [nhs])) == nil)
        #expect(
            try conflict(write("a", "3", [nhs], if: .termHeldByThisOnly(nhs)))?.holder == bytes("b")
        )
        // Terms that begin alike are others.
        #expect(try conflict(write("c", "1", if: .termUnused(term("nhs", "99")))) == nil)
    }

    /// Conditions of a batch look at the shard before it, not at what the batch itself writes.
    @Test func twoWritesOfABatchMayTakeOneTerm() throws {
        let shard = try Shard()
        let tag = term("t", "x")
        let outcome = try answer(
            shard, write("a", "1", [tag], if: .termUnused(tag)),
            write("b", "1", [tag], if: .termUnused(tag))
        ).outcome
        guard case .written = outcome else { throw Surprise("\(outcome)") }
    }

    @Test func aBatchThatIsWrongByItselfIsRefused() throws {
        let shard = try Shard()
        func refusal(_ writes: RecordWrite...) throws -> CommandRefusal? {
            try shard.refusal(.write(RecordBatch(writes), nil))
        }
        #expect(try refusal() == .malformed("a batch must have at least one write"))
        #expect(try refusal(write("", "1")) == .emptyKey)
        #expect(try refusal(write("a", "1"), write("a", nil)) == .duplicateKey)
    }

    @Test func aBatchLargerThanACommandMayWriteChangesNothing() throws {
        let shard = try Shard(
            limits: CommandLimits(answers: AnswerLimits(bytesMax: 1 << 20), changeBytesMax: 2_000))
        let outcome = try answer(
            shard, write("a", "1"), write("b", String(repeating: "x", count: 2_000))
        ).outcome
        #expect(outcome == .tooLarge(limit: 2_000))
        #expect(try shard.range(RangeRequest(range: .everything)).count == 0)
    }

    @Test func aPutTakesItsKeyOutOfALease() throws {
        let shard = try Shard()
        try shard.run(.lease(.grant(LeaseID(1), seconds: 5)))
        try shard.run(.put(PutRequest(key: bytes("k"), value: [], lease: 1)))
        _ = try answer(shard, write("k", "kept"))
        try shard.run(.lease(.revoke(LeaseID(1))))
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=kept"])
    }

    // MARK: Query guards

    private func guarded(
        _ key: String, _ value: String, since: Revision, _ clauses: TermMatch...
    ) -> Operation {
        let query = QueryGuard(clauses.map { RecordQuery.Clause(anyOf: [$0]) }, since: since)
        return .txn(TxnRequest(success: [put(key, value)], guards: [query]))
    }

    private func succeeded(_ shard: Shard, _ operation: Operation) throws -> Bool {
        guard case .txn(let result) = try shard.result(operation) else { throw Surprise("no txn") }
        return result.succeeded
    }

    @Test func aGuardHoldsUntilSomethingIsWrittenThatItLooksOutFor() throws {
        let shard = try Shard(.fhir)
        try shard.run(put("a", "1", [term("t", "x")]))
        let exact = TermMatch(name: bytes("t"), values: .exact(bytes("x")))
        let prefix = TermMatch(name: bytes("u"), values: .prefix(bytes("y")))
        let now = shard.store.revision
        try shard.run(put("b", "1", [term("t", "z")]))
        #expect(try succeeded(shard, guarded("n", "1", since: now, exact)))
        try shard.run(put("c", "1", [term("t", "x")]))
        #expect(!(try succeeded(shard, guarded("n", "2", since: now, exact))))
        #expect(try succeeded(shard, guarded("n", "3", since: shard.store.revision, exact)))
        // Every clause must hold.
        #expect(try succeeded(shard, guarded("n", "4", since: now, exact, prefix)))
        try shard.run(put("d", "1", [term("t", "x"), term("u", "yes")]))
        #expect(!(try succeeded(shard, guarded("n", "5", since: now, prefix, exact))))
        // What is gone again is no news.
        try shard.run(delete("d"))
        #expect(try succeeded(shard, guarded("n", "6", since: now, prefix, exact)))
    }

    /// Removal is each replica's own work: what it may have removed decides nothing.
    @Test func aGuardFromBelowTheFloorDoesNotHold() throws {
        let shard = try Shard()
        for value in ["1", "2", "3"] { try shard.run(put("a", value)) }
        let match = TermMatch(name: bytes("t"), values: .exact(bytes("x")))
        #expect(try succeeded(shard, guarded("n", "1", since: Revision(2), match)))
        try shard.run(.compact(through: Revision(3)))
        #expect(!(try succeeded(shard, guarded("n", "2", since: Revision(2), match))))
        #expect(try succeeded(shard, guarded("n", "3", since: Revision(3), match)))
    }

    @Test func aGuardFromTooLongAgoDoesNotHold() throws {
        let shard = try Shard(.fhir)
        let match = TermMatch(name: bytes("t"), values: .exact(bytes("x")))
        let now = shard.store.revision
        let entries = (1...UInt64(QueryGuard.workMax)).map { entry($0, .operation(put("k", "1"))) }
        _ = try shard.store.apply(entries)
        #expect(try succeeded(shard, guarded("n", "1", since: now, match)))
        #expect(!(try succeeded(shard, guarded("n", "2", since: now, match))))
    }
}
