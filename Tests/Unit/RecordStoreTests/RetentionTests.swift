import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Testing

/// How much of the past is kept, and what may go (docs/client/records.md, "Retention").
@Suite struct RetentionTests {
    /// Microseconds in a second, in which holds and ages are counted.
    private static let second: UInt64 = 1_000_000

    private func set(_ retention: Retention, erases: Bool = false) -> Command.Body {
        .retention(.set(retention, erasesHistory: erases))
    }

    private func hold(_ name: String, _ revision: Int64? = nil, seconds: Int64 = 60) -> Command.Body
    {
        .retention(
            .hold(name: bytes(name), revision: revision.map { Revision($0) }, seconds: seconds))
    }

    private func release(_ name: String) -> Command.Body {
        .retention(.release(name: bytes(name)))
    }

    private let advance = Command.Body.retention(.advance)

    /// `a` is put at revisions 2 to 9, each a second after the one before: revision 2 after 2 s.
    private func shard(_ keyspace: KeyspaceID = .default) throws -> Shard {
        let shard = try Shard(keyspace)
        for revision in UInt64(2)...9 {
            try shard.run(.operation(put("a", "\(revision)")), stamp: revision * Self.second)
        }
        return shard
    }

    private func floors(_ shard: Shard) throws -> [Int64] {
        let reader = try shard.store.makeReader()
        return [reader.compactRevision, reader.historyFloor].map(\.rawValue)
    }

    private func versions(_ shard: Shard) throws -> [Int64] {
        try shard.store.makeReader().history(of: bytes("a"), limit: 99).map(\.modRevision.rawValue)
    }

    private func value(_ shard: Shard, at revision: Int64) throws -> String? {
        try shard.store.makeReader().record(bytes("a"), at: Revision(revision)).map {
            String(decoding: $0.value, as: UTF8.self)
        }
    }

    private func isCompacted(_ shard: Shard, at revision: Int64) throws -> Bool {
        let reader = try shard.store.makeReader()
        do throws(RecordReadFailure) {
            _ = try reader.record(bytes("a"), at: Revision(revision))
        } catch RecordReadFailure.refused(.compacted) {
            return true
        }
        return false
    }

    // MARK: Policies

    @Test func byAgeWhatWasReplacedLongAgoGoes() throws {
        let shard = try shard()
        #expect(try shard.refusal(set(.age(seconds: 4)), stamp: 10 * Self.second) == nil)
        // Revision 6 was made four seconds before.
        #expect(try floors(shard) == [6, 6])
        try shard.removeAll()
        #expect(try versions(shard) == [9, 8, 7, 6])
        #expect(try shard.rows(.history).count == 3)
        #expect(try isCompacted(shard, at: 5))
        #expect(try value(shard, at: 6) == "6")
        // Nothing goes because time passes: an entry tells it.
        try shard.run(advance, stamp: 12 * Self.second - 1)
        #expect(try floors(shard) == [7, 7])
        try shard.run(advance, stamp: 12 * Self.second)
        #expect(try floors(shard) == [8, 8])
        try shard.run(advance, stamp: 99 * Self.second)
        #expect(try floors(shard) == [9, 9])
        #expect(try value(shard, at: 9) == "9")
    }

    /// Of etcd's clients only their own reads follow the compaction.
    @Test func aCompactionTakesNothingThatIsToBeKept() throws {
        let shard = try shard()
        try shard.run(set(.revisions(5)), stamp: 10 * Self.second)
        try shard.run(.compact(through: Revision(9)), stamp: 10 * Self.second)
        try shard.removeAll()
        #expect(try floors(shard) == [9, 4])
        #expect(try versions(shard) == [9, 8, 7, 6, 5, 4])
        #expect(try value(shard, at: 4) == "4")
        #expect(try isCompacted(shard, at: 3))
        #expect(throws: RecordReadFailure.refused(.compacted(floor: Revision(9)))) {
            try shard.range(RangeRequest(range: .everything, revision: Revision(8)))
        }
        try shard.run(set(.uncompacted), stamp: 11 * Self.second)
        #expect(try floors(shard) == [9, 9])
    }

    @Test func whatMayBeGoneDoesNotComeBack() throws {
        let shard = try shard()
        try shard.run(set(.revisions(2)), stamp: 10 * Self.second)
        try shard.run(set(.all), stamp: 10 * Self.second)
        #expect(try floors(shard) == [7, 7])
        #expect(try isCompacted(shard, at: 6), "answered from remains")
        try shard.run(.compact(through: Revision(9)), stamp: 10 * Self.second)
        #expect(try floors(shard) == [9, 7])
        for body in [
            set(.age(seconds: 0)), set(.revisions(-1)), set(.age(seconds: .max)),
        ] {
            #expect(try shard.refusal(body) == .retentionInvalid)
        }
    }

    // MARK: Clinical history

    /// docs/client/records.md: "No client of etcd erases clinical history."
    @Test func clinicalHistoryIsShortenedByWhoSaysSoAlone() throws {
        let shard = try shard(.fhir)
        try shard.run(.compact(through: Revision(5)), stamp: 10 * Self.second)
        #expect(try floors(shard) == [5, 0])
        for shorter: Retention in [.age(seconds: 4), .revisions(100)] {
            #expect(try shard.refusal(set(shorter), stamp: 10 * Self.second) == .erasesHistory)
        }
        // With it a compaction would erase.
        #expect(try shard.refusal(set(.uncompacted, erases: true)) == .retentionNeedsBound)
        #expect(try floors(shard) == [5, 0])

        try shard.run(set(.age(seconds: 5), erases: true), stamp: 10 * Self.second)
        #expect(try floors(shard) == [5, 5])
        try shard.run(.compact(through: Revision(9)), stamp: 10 * Self.second)
        try shard.removeAll()
        #expect(try floors(shard) == [9, 5])
        #expect(try versions(shard) == [9, 8, 7, 6, 5])
        // Longer is no danger; shorter again is.
        #expect(try shard.refusal(set(.age(seconds: 6)), stamp: 10 * Self.second) == nil)
        #expect(try shard.refusal(set(.age(seconds: 5)), stamp: 10 * Self.second) == .erasesHistory)
        #expect(try shard.refusal(set(.all), stamp: 10 * Self.second) == nil)
    }

    // MARK: Holds

    @Test func aHoldKeepsWhatReadsAtItsRevisionSee() throws {
        let shard = try shard()
        let held = try shard.run(hold("archive", 4), stamp: 10 * Self.second)
        #expect(
            held.result
                == .success(
                    .held(
                        RetentionHold(
                            name: bytes("archive"), revision: Revision(4), expiry: 70 * Self.second)
                    )))
        try shard.run(hold("feed", 6), stamp: 10 * Self.second)
        try shard.run(.compact(through: Revision(9)), stamp: 10 * Self.second)
        try shard.removeAll()
        #expect(try floors(shard) == [9, 4])
        #expect(try value(shard, at: 4) == "4")
        #expect(try isCompacted(shard, at: 3))
        try shard.run(release("archive"), stamp: 11 * Self.second)
        try shard.removeAll()
        #expect(try floors(shard) == [9, 6])
        #expect(try versions(shard) == [9, 8, 7, 6])
        #expect(try shard.refusal(release("archive")) == .holdNotFound)
        #expect(try shard.refusal(hold("late", 5)) == .compacted(floor: Revision(6)))
        #expect(
            try shard.refusal(hold("early", 10)) == .futureRevision(current: Revision(9)))
    }

    @Test func aHoldEndsByTheStampOfAnEntry() throws {
        let shard = try shard()
        try shard.run(hold("backup", 4), stamp: 10 * Self.second)
        try shard.run(.compact(through: Revision(9)), stamp: 10 * Self.second)
        func wouldLetGo(_ time: UInt64) throws -> Bool {
            try shard.store.makeReader().wouldLetGo(at: time)
        }
        #expect(try !wouldLetGo(70 * Self.second - 1))
        try shard.run(advance, stamp: 70 * Self.second - 1)
        #expect(try floors(shard) == [9, 4])
        #expect(try wouldLetGo(70 * Self.second))
        // Asked for again it lasts longer, at the revision that is newest by then.
        try shard.run(hold("backup", 5), stamp: 70 * Self.second - 1)
        try shard.run(advance, stamp: 71 * Self.second)
        #expect(try floors(shard) == [9, 5])
        try shard.run(advance, stamp: 130 * Self.second)
        #expect(try floors(shard) == [9, 9])
        #expect(try shard.rows(.holds).isEmpty)
        #expect(try shard.store.makeReader().retentionStatus().holds == [])
    }

    @Test func holdsAreFewAndNamed() throws {
        let shard = try shard()
        for number in 0..<RetentionHold.countMax {
            #expect(try shard.refusal(hold("hold/\(number)"), stamp: 10 * Self.second) == nil)
        }
        #expect(
            try shard.refusal(hold("more"), stamp: 10 * Self.second)
                == .tooManyHolds(limit: RetentionHold.countMax))
        #expect(try shard.refusal(hold("hold/7"), stamp: 10 * Self.second) == nil)
        // Those that have ended take no place.
        #expect(try shard.refusal(hold("more"), stamp: 70 * Self.second) == nil)
        for bad in [hold(""), hold("two words"), hold("h", seconds: 0), hold("h", seconds: .max)] {
            #expect(try shard.refusal(bad, stamp: 70 * Self.second) == .holdInvalid)
        }
    }

    // MARK: On every replica

    /// One replica removes as it goes and takes entries one by one, another never removes and takes them in
    /// batches: they agree on state and digest, and on all that may still be read.
    @Test(arguments: [UInt64(1), 2, 3, 4, 5, 6], [KeyspaceID.default, .fhir])
    func replicasLetGoOfTheSame(seed: UInt64, keyspace: KeyspaceID) throws {
        print("seed \(seed)")
        var chance = ChanceGenerator(seed: seed)
        let removing = try Shard(keyspace)
        let keeping = try Shard(keyspace)
        var entries: [LogEntry] = []
        var stamp = Self.second
        var seen: Set<Int64> = []
        for index in UInt64(1)...400 {
            let now = removing.store.revision.rawValue
            stamp += UInt64.random(in: 1...2 * Self.second, using: &chance.random)
            var body = chance.body(now)
            if chance.chance(8) {
                body = chance.pick([
                    advance, set(.all), set(.age(seconds: 60), erases: true), release("x"),
                    set(.revisions(20), erases: true), set(.uncompacted), hold("x", now - 9),
                    hold("y", seconds: 99),
                ])
            }
            entries.append(entry(index, body, stamp: stamp))
            _ = try removing.store.apply([entries.last!])
            if chance.chance(4) {
                _ = try removing.store.removeSuperseded()
            }
            if entries.count > 30 {
                _ = try keeping.store.apply(entries)
                entries = []
                try compare(removing, keeping)
                seen.insert(try floors(removing)[1])
            }
        }
        #expect(seen.count > 5, "the floor hardly moved: \(seen)")
        try removing.removeAll()
        _ = try keeping.store.apply(entries)
        try keeping.removeAll()
        #expect(try dump(removing.engine) == dump(keeping.engine))
    }

    private func compare(_ one: Shard, _ other: Shard) throws {
        #expect(one.store.effectDigest == other.store.effectDigest)
        for shard in [one, other] { try IntegrityTests.check(shard) }
        let readers = try [one, other].map { try $0.store.makeReader() }
        #expect(try readers[0].retentionStatus() == readers[1].retentionStatus())
        #expect(readers[0].historyFloor <= readers[0].compactRevision)
        let floor = max(readers[0].historyFloor, .initial)
        for key in ChanceGenerator.keys {
            for past in stride(from: floor.rawValue, through: one.store.revision.rawValue, by: 11) {
                #expect(
                    try readers[0].record(key, at: Revision(past))
                        == readers[1].record(key, at: Revision(past)))
            }
            #expect(
                try readers[0].history(of: key, limit: 99)
                    == readers[1].history(of: key, limit: 99))
        }
    }

    /// Replicas take the same entries in other batches: one that was refused half-way leaves nothing behind.
    @Test func aRefusedCommandDoesNotMoveTheFloorOfTheNext() throws {
        let limits = CommandLimits(answers: AnswerLimits(bytesMax: 1 << 20), changeBytesMax: 2_000)
        let large = TxnRequest(success: [
            put("b", "1"), put("c", String(repeating: "x", count: 2_000)),
        ])
        let entries = [
            entry(1, .operation(put("a", "1"))), entry(2, .operation(put("a", "2"))),
            entry(3, .operation(put("a", "3"))), entry(4, .operation(.txn(large))),
            entry(5, set(.revisions(2))),
        ]
        let together = try Shard(limits: limits)
        let outcomes = try together.store.apply(entries).map(\.outcome?.result)
        #expect(outcomes[3] == .failure(.changeTooLarge(limit: 2_000)))
        let oneByOne = try Shard(limits: limits)
        for entry in entries { _ = try oneByOne.store.apply([entry]) }
        #expect(try floors(together) == floors(oneByOne))
        #expect(together.store.effectDigest == oneByOne.store.effectDigest)
    }

    /// etcd's HashKV: members that are at the same revision may not have come to the same entry.
    @Test func whatElseIsKeptIsNoPartOfAHashAtTheCompaction() throws {
        func digest(_ shard: Shard, _ floor: Revision?) throws -> LogicalDigest {
            var export = try shard.store.makeReader().exportRows(hidingThrough: floor)
            while try !export.nextRows(maxBytes: 1 << 20).isEmpty {}
            return export.digest
        }
        let keeping = try shard()
        try keeping.run(set(.revisions(5)), stamp: 10 * Self.second)
        let plain = try shard()
        for shard in [keeping, plain] {
            try shard.run(.compact(through: Revision(8)), stamp: 10 * Self.second)
        }
        #expect(try floors(keeping) == [8, 4] && floors(plain) == [8, 8])
        #expect(try digest(keeping, nil) != digest(plain, nil))
        #expect(try digest(keeping, Revision(8)) == digest(plain, Revision(8)))
    }

    @Test func anotherReplicaTakesPolicyAndHoldsWithTheState() throws {
        let source = try shard(.fhir)
        try source.run(set(.revisions(4), erases: true), stamp: 10 * Self.second)
        try source.run(hold("archive", 8), stamp: 10 * Self.second)
        try source.removeAll()
        let target = try Shard(.fhir)
        try GroupSnapshotTests.copy(source, to: target)
        try compare(source, target)
        #expect(try target.store.makeReader().retentionStatus().holds.count == 1)
        for shard in [source, target] {
            try shard.run(put("a", "10"))
            try shard.run(advance, stamp: 11 * Self.second)
        }
        #expect(source.store.effectDigest == target.store.effectDigest)
        #expect(try floors(target) == [6, 6])
    }

    /// What is missing from a recovery point must not be answered for in the restored keyspace.
    @Test(arguments: [KeyspaceID.default, .fhir])
    func aRestoredKeyspaceKnowsWhatItLacks(keyspace: KeyspaceID) throws {
        let source = try shard(keyspace)
        try source.run(set(.revisions(4), erases: true), stamp: 10 * Self.second)
        try source.run(.compact(through: Revision(7)), stamp: 10 * Self.second)
        #expect(try floors(source) == [7, 5])
        let reader = try source.store.makeReader()
        #expect(reader.statedHistoryFloor == Revision(5))
        var export = try reader.exportRows()
        let rows = try export.nextRows(maxBytes: 1 << 20)
        #expect(export.count == 5)

        let target = try Shard(keyspace)
        try target.run(set(.revisions(9), erases: true), stamp: Self.second)
        for body: Command.Body in [
            .restoreBegin(
                restoreID: "r", revision: reader.revision,
                compactRevision: reader.compactRevision, historyFloor: reader.statedHistoryFloor),
            .restoreRows(restoreID: "r", sequence: 0, rows: rows),
            .restoreFinish(restoreID: "r", rowCount: export.count, digest: export.digest),
            .restoreActivate(restoreID: "r"),
        ] {
            #expect(try target.refusal(body, stamp: 20 * Self.second) == nil, "\(body)")
            // Its state is on disk between any two of them.
            #expect(
                try Shard(keyspace, engine: target.engine).store.effectDigest
                    == target.store.effectDigest)
        }
        #expect(try floors(target) == [7, 5])
        try IntegrityTests.check(target)
        #expect(try value(target, at: 5) == "5")
        #expect(try isCompacted(target, at: 4))
        let status = try target.store.makeReader().retentionStatus()
        #expect(status.retention == .revisions(9), "the operator's word was lost")
    }

    // MARK: On disk

    /// docs/formats/record-tables.md. The checksums were computed apart from this program.
    @Test func theWorkedExampleIsStoredAsDocumented() throws {
        let fhir = try shard(.fhir)
        try fhir.run(set(.age(seconds: 3_650 * 86_400), erases: true), stamp: 10 * Self.second)
        let others = Set(Table.allCases).subtracting([.policy, .holds])
        #expect(
            try dump(fhir.engine, without: others)
                == [[hex("08 00000002"), hex("01 02 808ce0ac02  f99d7a2e")]])
        let plain = try Shard()
        try plain.run(put("a", "1"))
        try plain.run(put("a", "2"))
        try plain.run(hold("archive"), stamp: Self.second)
        #expect(
            try dump(plain.engine, without: others)
                == [[hex("09 00000001 61726368697665"), hex("01 03 c0928b1d  1cc81325")]])
    }
}
