import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

@Suite struct MomentTests {
    private let keys = ["a", "b", "c", "d", "e", "f", "g", "h"]

    /// Writes and overlapping transactions, with delays from a microsecond to hours.
    private func busyShard(seed: UInt64) throws -> Shard {
        var (random, counting) = (SeededGenerator(seed: seed), KeyCountLimits())
        counting.keysWalked = 2
        let shard = try Shard(counting: counting)
        try shard.send(.close(through: 0))
        var number: UInt64 = 0
        while number < 70 || !shard.status.isSettled {
            number += 1
            let now = shard.status.closedThrough + 1 + random.next() >> (number % 16 == 0 ? 30 : 58)
            let writes = keys.shuffled(using: &random).prefix(2).map {
                RecordWrite(
                    $0, random.next() % 4 == 0 ? nil : "\(number)",
                    [term("t", "\(random.next() % 3)")])
            }
            if number >= 70 || random.next() % 4 == 0,
                let prepared = shard.status.prepared.randomElement(using: &random)
            {
                try shard.finish(
                    prepared.id.nonce,
                    committed: .random(in: prepared.time + 1...now, using: &random), stamp: now)
            } else if Bool.random(using: &random) {
                try shard.send(.preparing(number, .batch(RecordBatch(writes))), stamp: now)
            } else {
                try shard.run(.write(RecordBatch([writes[0]]), nil), stamp: now)
            }
        }
        return shard
    }

    /// `a` commits at 2,000 and is applied at 4,000 as revision 4. `b` is written at 1,001 and 3,000.
    private func lateShard() throws -> Shard {
        let shard = try Shard()
        try shard.run(put("b", "1"))
        try shard.prepare(1, .writing(RecordWrite("a", "1")))
        try shard.run(.operation(put("b", "2")), stamp: 3_000)
        try shard.finish(1, committed: 2_000, stamp: 4_000)
        return shard
    }

    private func contents(_ shard: Shard, at time: UInt64, _ known: Revision? = nil) throws
        -> [String]
    {
        try shard.store.makeReader().at(moment: time, revision: known).range(
            RangeRequest(range: .everything)
        ).records.map(shown)
    }

    @Test func aMomentIsSpoiltOnlyByLaterWritesToTheFootprint() throws {
        let shard = try lateShard()
        func query(_ value: String) -> Footprint {
            Footprint([RecordQuery.Clause(anyOf: [TermMatch(exactly: term("t", value))])])
        }
        func changes(_ footprint: Footprint, after time: UInt64) throws -> TransactionResponse {
            try shard.store.makeReader().respond(to: .changes(footprint, after: time))
        }
        func write(_ value: String, stamp: UInt64) throws {
            let batch = RecordBatch([RecordWrite("c", "1", [term("t", value)])])
            try shard.run(.write(batch, nil), stamp: stamp)
        }
        try write("old", stamp: 5_000)
        try write("new", stamp: 6_000)
        try shard.prepare(2, .writing(RecordWrite("d", "1")))
        let (a, b) = (Footprint(KeyRange.key(bytes("a"))), Footprint(KeyRange.key(bytes("b"))))
        let cases: [(Footprint, UInt64, Bool)] = [
            (a, 3_999, true), (a, 4_000, false), (b, 2_999, true), (b, 3_000, false),
            (query("old"), 5_000, true), (query("new"), 5_000, true), (query("x"), 3_000, false),
            (query("new"), 6_000, false),
        ]
        for (footprint, time, isSpoilt) in cases {
            #expect(
                try changes(footprint, after: time) == .changes(areApplied: isSpoilt, prepared: []))
        }
        #expect(
            try changes(.everything, after: 6_000)
                == .changes(areApplied: false, prepared: shard.status.prepared))
    }

    @Test func aReadersLockStopsOnlyNewWritesToItsFootprint() throws {
        let (shard, id) = (try Shard(), TransactionID(5))
        let prepared = try shard.prepare(1, .writing(RecordWrite("a", "1")))
        let range = KeyRange(lower: bytes("a"), end: .before(bytes("c")))
        let lock = TransactionCommand.lock(id, Footprint(range), group: 1, patience: 500)
        let command = Command(
            id: ProposalID(node: NodeID(1), incarnation: 0, sequence: 0), body: .transaction(lock))
        #expect(Command.semantics(ofEncoded: command.encode()) == ClusterLevel.five.semantics)
        for _ in 0..<2 { #expect(try shard.send(lock) == .done) }
        #expect(try shard.finish(1, committed: prepared + 1) == .finished(Revision(2)))
        let second = TransactionCommand.preparing(2, .writing(RecordWrite("b", "1")))
        #expect(try shard.send(second) == .refused(.locked(by: id)))
        #expect(try shard.refusal(.operation(put("b", "1"))) == .locked(by: id))
        #expect(try shard.refusal(.operation(put("c", "1"))) == nil)
        try shard.send(.abort(id, preparedThrough: 1 << 59))
        #expect(try shard.refusal(.operation(put("b", "1"))) == nil)
        #expect(shard.status.isSettled)
    }

    @Test(arguments: [UInt64(1), 2, 3]) func readsEqualAFilterByTimestamp(seed: UInt64) throws {
        let shard = try busyShard(seed: seed)
        let newest = try shard.store.makeReader()
        let all = try VersionRow.decodeAll(newest.exportedRows())
        var gaps = 0
        for time in Set(
            all.flatMap {
                [
                    $0.timestamp.microseconds - 1, $0.timestamp.microseconds,
                    $0.appliedAt.microseconds - 1,
                ]
            })
        {
            let (reader, cut) = try (newest.at(moment: time), newest.cut(at: time))
            let visible = all.filter { $0.timestamp.microseconds <= time }
            #expect(reader.cut == cut && all.filter { cut.includes($0.modRevision) } == visible)
            #expect(try newest.firstRevision(notBefore: time + 1) <= cut.revision.next)
            if !cut.late.isEmpty, !cut.includes(cut.revision.next) { gaps += 1 }
            try compare(reader, with: visible)
            for version in all.prefix(3) {
                #expect(
                    try reader.version(of: version.key, at: version.modRevision)
                        == visible.first { $0 == version })
            }
        }
        #expect(gaps > 0, "no moment differs from a revision")
        try shard.run(.compact(through: shard.store.revision))
        try shard.removeAll(changesPerStep: 2)
        #expect(try shard.rows(.transactions).isEmpty)
        try IntegrityTests.check(shard)
    }

    private func compare(_ reader: RecordReader, with visible: [RecordVersion]) throws {
        var live: [Record] = []
        for key in keys.map(bytes) {
            let versions = visible.filter { $0.key == key }
            let record = versions.last?.record
            #expect(try reader.history(of: key, limit: 2) == versions.suffix(2).reversed())
            #expect(
                try reader.record(key) == record
                    && reader.positionedRecord(key, at: reader.revision)?.record == record)
            if let record { live.append(record) }
        }
        #expect(try reader.range(RangeRequest(range: .everything)).records == live)
        #expect(
            try reader.range(RangeRequest(range: .everything, countOnly: true)).count == live.count)
        #expect(try reader.keys(in: .everything, limit: 3) == live.prefix(3).map(\.key))
        #expect(try VersionRow.decodeAll(reader.exportedRows()) == visible)
        let changes = try reader.changes(
            ChangeRead(from: .first(of: .initial), range: .everything, parts: .everything)
        ).changes
        #expect(changes == visible.sorted { $0.position < $1.position })
        var query = RecordQuery(
            clauses: [.init(anyOf: [TermMatch(exactly: term("t", "1"))])], limit: 2)
        var found: [Record] = []
        repeat {
            let page = try reader.query(query)
            found += page.records
            (query.after, query.revision) = (page.next, page.revision)
        } while query.after != nil
        #expect(found == live.filter { $0.terms == [term("t", "1")] })
    }

    @Test func aMomentMustBeClosedAndKept() throws {
        let shard = try lateShard()
        #expect(throws: RecordReadFailure.refused(.futureRevision(current: Revision(4)))) {
            try contents(shard, at: 4_001)
        }
        try shard.send(.close(through: 4_001))
        #expect(try contents(shard, at: 4_001) == ["a=1", "b=2"])
        // The late revision's timestamp is old enough to go, but it was applied too recently.
        try shard.run(.retention(.set(.age(seconds: 1), erasesHistory: true)), stamp: 1_003_500)
        try shard.removeAll()
        #expect(try contents(shard, at: 3_000) == ["a=1", "b=2"])
        #expect(throws: RecordReadFailure.refused(.compacted(floor: Revision(3)))) {
            try contents(shard, at: 2_999)
        }
    }

    @Test func aKnownRevisionContinuesThroughAMerge() throws {
        let (source, other, merged) = try (lateShard(), Shard(), Shard())
        try other.run(put("x", "1"))
        for value in ["2", "3"] { try other.run(.operation(put("x", value)), stamp: 3_500) }
        try merged.step(.begin(cursor: []))
        let rows = try [other, source].flatMap { try $0.store.makeReader().exportedRows() }
        try merged.step(
            .copy(rows: rows, cursor: [], .init(revision: Revision(4), compactRevision: .none)))
        var extras = TransferExtras()
        (extras.closedThrough, extras.metadata.merge) = (
            9_000, .init(revision: Revision(4), microseconds: 0)
        )
        try merged.step(.open(extras), stamp: 5_000)
        #expect(try merged.run(put("a", "2")).timestamp.microseconds == 9_001)
        #expect(try contents(merged, at: 9_000) == ["a=1", "b=2", "x=3"])
        // Revision 4 is late for `a` only.
        #expect(try contents(merged, at: 2_500, Revision(2)) == ["a=1", "b=1", "x=1"])
        #expect(throws: RecordReadFailure.refused(.compacted(floor: Revision(4)))) {
            try contents(merged, at: 2_500)
        }
    }

    @Test func aRestoreRebuildsTheIndexAndRefusesTheTimeThatItLost() throws {
        let (reader, engine) = (try lateShard().store.makeReader(), MemoryEngine())
        let loader = try ShardLoader(
            keyspace: .default, point: reader.restorePoint, metadata: KeyspaceMetadata())
        let batch = ShardLoader.Batch(
            pieces: [try reader.exportedRows()[...]], lower: nil, upper: bytes("z"))
        try loader.write(batch, for: engine).install()
        var (rows, sorted) = ([(Bytes, Bytes)](), PackedRows())
        let tally = try loader.derive(
            batch, emit: { try $0.tables.forEach { rows.append((Bytes($0), Bytes($1))) } })
        let state = loader.stateRows(restoreID: "r", tally)
        for row in (rows + state).sorted(by: { $0.0.precedes($1.0) }) {
            sorted.append(row.0, row.1)
        }
        try loader.install([sorted], in: KeySpan(lower: [], upper: [0xFF]), of: engine)
        try loader.complete(state, in: engine)
        let (shard, now) = (try Shard(engine: engine), UInt64(1_800_000_000_000_000))
        try shard.run(.restore(.activate(restoreID: "r", clockMicroseconds: now)), stamp: now)
        try shard.run(.operation(put("a", "2")), stamp: now + 5)
        #expect(try contents(shard, at: 2_500) == ["a=1", "b=1"])
        #expect(try contents(shard, at: now) == ["a=1", "b=2"])
        #expect(throws: RecordReadFailure.refused(.compacted(floor: Revision(Int64(now))))) {
            try contents(shard, at: now - 1)
        }
    }
}
