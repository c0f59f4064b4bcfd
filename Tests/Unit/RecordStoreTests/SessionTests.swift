import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Testing

@Suite struct SessionTests {
    private let id = LeaseID(0x1234)

    private func batch(
        _ key: String, _ value: String, _ terms: [IndexTerm] = [],
        if conditions: [RecordCondition] = []
    ) -> RecordBatch {
        RecordBatch([
            RecordWrite(
                key: bytes(key),
                change: .put(value: bytes(value), contentType: [], terms: terms),
                conditions: conditions)
        ])
    }

    private func token(
        _ sequence: UInt64, answeredThrough: UInt64 = 0, of id: LeaseID? = nil
    ) -> SessionToken {
        SessionToken(
            session: id ?? self.id, sequence: sequence, answeredThrough: answeredThrough)
    }

    private func open(_ limits: CommandLimits = .first) throws -> Shard {
        let shard = try Shard(limits: limits)
        try shard.run(.lease(.openSession(id, seconds: 60)))
        return shard
    }

    private func limits(
        sessions: Int = 8, answers: Int = 8, bytes: Int = 1 << 20
    ) -> CommandLimits {
        CommandLimits(
            answers: CommandLimits.first.answers,
            changeBytesMax: CommandLimits.first.changeBytesMax,
            sessions: SessionLimits(
                sessionsMax: sessions, answersMax: answers, answerBytesMax: bytes))
    }

    @Test func aRepetitionIsNotAppliedAndGetsTheFirstAnswer() throws {
        let shard = try open()
        let first = try shard.run(.write(batch("k", "1"), token(1)))
        try shard.run(put("k", "by another"))
        let second = try shard.run(.write(batch("k", "1"), token(1)))
        #expect(first.result == second.result)
        #expect(first.revision == Revision(2))
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=by another"])
        guard case .success(.write(let answer)) = second.result else { throw Surprise("refused") }
        #expect(answer.revision == first.revision)
        #expect(answer.timestamp == first.timestamp)
    }

    /// RocksDB has a deletion there for each earlier write, and would step over them all for each further one. Here a row
    /// that should not be there shows whether anybody has looked.
    @Test func nobodyLooksWhereAnswersHaveBeenForgottenBefore() throws {
        let shard = try open()
        try shard.run(.write(batch("k", "1"), token(1)))
        let first = try #require(try shard.rows(.sessions).last)
        try shard.run(.write(batch("k", "2"), token(2, answeredThrough: 1)))
        #expect(try !shard.rows(.sessions).contains(first))
        var stray = WriteBatch()
        stray.put(first, [])
        try shard.engine.commit(stray)

        try shard.run(.write(batch("k", "3"), token(3, answeredThrough: 1)))
        try shard.run(.write(batch("k", "4"), token(4, answeredThrough: 2)))
        #expect(try shard.rows(.sessions).contains(first))
        try shard.run(.lease(.closeSession(id)))
        #expect(try shard.rows(.sessions).dropFirst() == [first])
    }

    /// A conflict is an answer like any other: a late repetition must not succeed after it.
    @Test func aConflictIsKeptToo() throws {
        let shard = try open()
        let write = batch("k", "1", if: [.modRevision(Revision(9))])
        let first = try shard.run(.write(write, token(1)))
        for _ in 0..<8 { try shard.run(put("k", "x")) }
        #expect(try shard.store.makeReader().record(bytes("k"))?.modRevision == Revision(9))
        #expect(try shard.run(.write(write, token(1))).result == first.result)
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=x"])
    }

    @Test func theSameTokenWithAnotherBodyIsRefused() throws {
        let shard = try open()
        try shard.run(.write(batch("k", "1"), token(1)))
        #expect(try shard.refusal(.write(batch("k", "2"), token(1))) == .tokenReused(sequence: 1))
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=1"])
    }

    @Test func whatIsBelowTheMarkIsNeverAppliedAgain() throws {
        let shard = try open()
        try shard.run(.write(batch("a", "1"), token(1)))
        try shard.run(.write(batch("b", "1"), token(5, answeredThrough: 3)))
        for sequence in [UInt64(1), 2, 3] {
            #expect(
                try shard.refusal(.write(batch("a", "late"), token(sequence)))
                    == .tokenForgotten(sequence: sequence, answeredThrough: 3))
        }
        #expect(try shard.refusal(.write(batch("c", "1"), token(4))) == nil)
        // A lower mark than before changes nothing.
        #expect(try shard.refusal(.write(batch("d", "1"), token(6, answeredThrough: 1))) == nil)
        #expect(
            try shard.refusal(.write(batch("a", "late"), token(2)))
                == .tokenForgotten(sequence: 2, answeredThrough: 3))
        #expect(
            try shard.refusal(.write(batch("e", "1"), token(7, answeredThrough: 7)))
                == .malformed("sequence 7 is not above answered_through 7"))
    }

    @Test func anExpiredSessionAppliesNothing() throws {
        let shard = try open()
        try shard.run(.write(batch("k", "1"), token(1)))
        try shard.run(.lease(.expire(id, generation: LogIndex(1), term: Term(1))))
        #expect(
            try shard.refusal(.write(batch("k", "1"), token(1))) == .sessionNotFound(id))
        #expect(
            try shard.refusal(.write(batch("k", "2"), token(2))) == .sessionNotFound(id))
        #expect(try shard.store.makeReader().record(bytes("k"))?.version == 1)
        #expect(try shard.rows(.sessions).count == 1)
    }

    @Test func closingEndsASessionAndNoOtherLease() throws {
        let shard = try open()
        try shard.run(.lease(.grant(LeaseID(2), seconds: 5)))
        #expect(
            try shard.refusal(.lease(.closeSession(LeaseID(2)))) == .sessionNotFound(LeaseID(2)))
        #expect(try shard.refusal(.lease(.closeSession(id))) == nil)
        #expect(try shard.store.leases().map(\.id) == [LeaseID(2)])
        #expect(try shard.refusal(.lease(.closeSession(id))) == .sessionNotFound(id))
    }

    @Test func answersAreBoundedByTheirNumber() throws {
        let shard = try open(limits(answers: 2))
        let full = CommandRefusal.sessionFull(answers: 2, bytes: 1 << 20)
        for sequence in [UInt64(1), 2] {
            try shard.run(.write(batch("k", "\(sequence)"), token(sequence)))
        }
        #expect(try shard.refusal(.write(batch("k", "3"), token(3))) == full)
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=2"])
        // What is kept is still given.
        #expect(try shard.refusal(.write(batch("k", "1"), token(1))) == nil)
        let freed = token(3, answeredThrough: 1)
        #expect(try shard.refusal(.write(batch("k", "3"), freed)) == nil)
    }

    @Test func answersAreBoundedByTheirBytes() throws {
        let shard = try open(limits(bytes: 60))
        #expect(try shard.refusal(.write(batch("k", "1"), token(1))) == nil)
        #expect(try shard.refusal(.write(batch("k", "2"), token(2))) == nil)
        #expect(
            try shard.refusal(.write(batch("k", "3"), token(3)))
                == .sessionFull(answers: 8, bytes: 60))
        #expect(try shard.listing(RangeRequest(range: .everything)) == ["k=2"])
    }

    @Test func sessionsAreBounded() throws {
        let shard = try open(limits(sessions: 2))
        #expect(try shard.refusal(.lease(.openSession(LeaseID(2), seconds: 5))) == nil)
        let third = Command.Body.lease(.openSession(LeaseID(3), seconds: 5))
        #expect(try shard.refusal(third) == .tooManySessions(limit: 2))
        #expect(try shard.refusal(.lease(.grant(LeaseID(4), seconds: 5))) == nil)
        try shard.run(.lease(.revoke(id)))
        #expect(try shard.refusal(third) == nil)
    }

    /// However large the records: an answer says where they stand, not what they hold.
    @Test func answersHoldNoValues() throws {
        let shard = try open()
        let large = String(repeating: "x", count: 1 << 20)
        for sequence in UInt64(1)...3 {
            try shard.run(.write(batch("k", large), token(sequence)))
        }
        let rows = try dump(shard.engine, without: Set(Table.allCases).subtracting([.sessions]))
        #expect(rows.count == 5)
        #expect(rows.allSatisfy { $0[1].count < 64 })
    }

    @Test func aRestoreEndsSessions() throws {
        let shard = try open()
        try shard.run(
            .restoreBegin(restoreID: "r", revision: Revision(5), compactRevision: .none))
        #expect(try shard.rows(.sessions).isEmpty)
        #expect(
            try shard.refusal(.write(batch("k", "1"), token(1))) == .restoring(restoreID: "r"))
    }

    /// docs/formats/record-tables.md, "sessions".
    @Test func workedExample() throws {
        let shard = try Shard(.fhir)
        try shard.run(.lease(.openSession(id, seconds: 60)))
        try shard.run(.write(batch("p", "v1"), token(7, answeredThrough: 6)))
        let rows = try dump(shard.engine, without: Set(Table.allCases).subtracting([.sessions]))
        #expect(
            rows == [
                [hex("07 00000002"), hex("01 01 9d937d08")],
                [hex("07 00000002 8000000000001234"), hex("01 06 01 16 416eb3ae")],
                [
                    hex("07 00000002 8000000000001234 0000000000000007"),
                    hex("01 0430fe6048c7a53e 02 ea07 00 00 01 00 02 01 19383a95"),
                ],
            ])
    }

    @Test func aDamagedRowIsNoticed() throws {
        let shard = try open()
        try shard.run(.write(batch("k", "1"), token(1)))
        let rows = try dump(shard.engine, without: Set(Table.allCases).subtracting([.sessions]))
        for row in rows.dropFirst() {
            for place in row[1].indices {
                var damaged = row[1]
                damaged[place] ^= 4
                var batch = WriteBatch()
                batch.put(row[0], damaged)
                try shard.engine.commit(batch)
                let again = try Shard(engine: shard.engine)
                #expect(throws: RecordStoreError.self, "byte \(place) of \(row[0])") {
                    try again.run(.write(self.batch("k", "1"), token(1)))
                }
            }
            var batch = WriteBatch()
            batch.put(row[0], row[1])
            try shard.engine.commit(batch)
        }
    }
}
