import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Testing

@Suite struct AlarmTests {
    private let session = LeaseID(7)

    private func alarms(_ active: AlarmSet, at revision: Int64) -> Command.Body {
        .alarms(ShardAlarms(revision: Revision(revision), active: active))
    }

    private func batch(_ key: String, _ change: RecordWrite.Change? = nil) -> RecordBatch {
        let put = RecordWrite.Change.put(value: [1], contentType: [], terms: [])
        return RecordBatch([RecordWrite(key: bytes(key), change: change ?? put)])
    }

    @Test func withoutSpaceOnlyWhatGivesSpaceIsDone() throws {
        let shard = try Shard()
        try shard.run(put("a", "1"))
        try shard.run(put("b", "1"))
        try shard.run(.lease(.grant(LeaseID(1), seconds: 60)))
        try shard.run(alarms(.noSpace, at: 5))
        let nested = TxnRequest(success: [.txn(TxnRequest(failure: [put("c", "1")]))])
        for refused: Command.Body in [
            .operation(put("a", "2")), .operation(.txn(nested)), .write(batch("a"), nil),
            .lease(.grant(LeaseID(2), seconds: 60)),
        ] {
            #expect(try shard.refusal(refused) == .noSpace)
        }
        for done: Command.Body in [
            .operation(delete("a")), .operation(.txn(TxnRequest(success: [delete("b")]))),
            .write(batch("b", .delete), nil), .lease(.revoke(LeaseID(1))),
            .lease(.openSession(session, seconds: 60)), .compact(through: Revision(4)),
        ] {
            #expect(try shard.refusal(done) == nil)
        }
        #expect(try shard.listing(RangeRequest(range: .everything)) == [])
    }

    @Test func ofCorruptDataClientsChangeNothing() throws {
        let shard = try Shard()
        try shard.run(put("a", "1"))
        try shard.run(.lease(.grant(LeaseID(1), seconds: 60)))
        try shard.run(alarms([.corrupt, .noSpace], at: 5))
        for refused: Command.Body in [
            .operation(put("a", "2")), .operation(delete("a")), .compact(through: Revision(2)),
            .write(batch("a", .delete), nil), .lease(.revoke(LeaseID(1))),
        ] {
            #expect(try shard.refusal(refused) == .corrupt)
        }
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["a=1"])
    }

    /// What is held would end otherwise, because of another keyspace's trouble.
    @Test func ofCorruptDataHoldsAreKept() throws {
        let shard = try Shard()
        for value in ["1", "2", "3"] { try shard.run(put("a", value)) }
        func hold(_ revision: Int64) -> Command.Body {
            .retention(.hold(name: bytes("h"), revision: Revision(revision), seconds: 60))
        }
        try shard.run(hold(2), stamp: 1_000_000)
        try shard.run(.compact(through: Revision(4)), stamp: 1_000_000)
        try shard.run(alarms(.corrupt, at: 5), stamp: 50_000_000)
        #expect(try shard.refusal(hold(2), stamp: 50_000_000) == nil)
        #expect(try shard.refusal(hold(3), stamp: 50_000_000) == .corrupt)
        #expect(try shard.refusal(.retention(.advance), stamp: 70_000_000) == .corrupt)
        #expect(try shard.refusal(hold(2), stamp: 999_000_000) == nil)
        #expect(try shard.store.makeReader().historyFloor == Revision(2))
        try shard.run(alarms([], at: 6), stamp: 999_000_000)
        try shard.run(.retention(.advance), stamp: 1_000_000_000)
        #expect(try shard.store.makeReader().historyFloor == Revision(2))
    }

    /// Two members may hand the alarms on at once, in any order.
    @Test func olderAlarmsNeverReplaceNewerOnes() throws {
        let shard = try Shard()
        try shard.run(alarms([], at: 6))
        try shard.run(alarms(.noSpace, at: 5))
        #expect(try shard.refusal(put("a", "1")) == nil)
        try shard.run(alarms(.noSpace, at: 7))
        #expect(try shard.refusal(put("a", "1")) == .noSpace)
        let again = try Shard(engine: shard.engine)
        #expect(again.store.alarms == ShardAlarms(revision: Revision(7), active: .noSpace))
    }

    /// The client asks what became of its write, not for another.
    @Test func whatWasAppliedBeforeIsAnsweredAsItWas() throws {
        let shard = try Shard()
        try shard.run(.lease(.openSession(session, seconds: 60)))
        func write(_ sequence: UInt64) throws -> CommandOutcome {
            let token = SessionToken(session: session, sequence: sequence, answeredThrough: 0)
            return try shard.run(.write(batch("a"), token))
        }
        func isNew(_ sequence: UInt64) throws -> Bool {
            let token = SessionToken(session: session, sequence: sequence, answeredThrough: 0)
            return try shard.store.makeReader().isNew(token)
        }
        let first = try write(1)
        #expect(try !isNew(1))
        #expect(try isNew(2))
        try shard.run(alarms(.noSpace, at: 5))
        #expect(try write(1).result == first.result)
        #expect(try write(2).result == .failure(.noSpace))
        try shard.run(alarms([], at: 6))
        #expect(throws: Never.self) { try write(2).result.get() }
    }

    /// A row of format version 2, which had no alarms.
    @Test func aStateWithoutAlarmsIsRead() throws {
        let engine = MemoryEngine()
        var batch = WriteBatch()
        batch.put(
            hex("0a 00000002"),
            hex("02 02000000 03 01 04 00 c2843d 00 aa4b97f5a89c2647 00 00 00  31a1f021"))
        try engine.commit(batch)
        let shard = try Shard(.fhir, engine: engine)
        #expect(shard.store.revision == Revision(4))
        #expect(shard.store.alarms == .none)
    }
}
