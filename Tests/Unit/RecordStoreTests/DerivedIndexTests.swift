import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

@Suite struct DerivedIndexTests {
    private func begun() throws -> Shard {
        let shard = try Shard(.fhir)
        try shard.run(.derived(.begin(generation: 7, definition: bytes("d"), replacing: 0)))
        return shard
    }

    @discardableResult
    private func write(
        _ shard: Shard, _ key: String, _ terms: [String]?, generation: UInt64 = 7,
        guards: [DerivedGuard] = []
    ) throws -> Bool {
        let derived = DerivedTerms(key: bytes(key), terms: terms?.map(bytes))
        let command = DerivedCommand.txn(
            TxnRequest(success: [put(key, "v")]), generation: generation, terms: [derived],
            guards: guards)
        guard case .operation(.txn(let result)) = try shard.run(.derived(command)).result.get()
        else { throw Surprise("no transaction") }
        return result.succeeded
    }

    /// `term:key` for each posting, then `?key` for each record without an entry.
    private func listing(_ shard: Shard) throws -> String {
        let reader = try shard.store.makeReader()
        let cursor = try reader.postings(in: TermRange(lower: [], upper: [0xFF]))
        var rows: [Bytes] = []
        while let posting = try cursor.next() {
            rows.append(
                try posting.term + bytes(":") + reader.derivedEntry(at: posting.position).key)
        }
        rows += try reader.unindexedKeys(failed: true, limit: 99).map {
            bytes("?") + $0
        }
        return rows.map { String(decoding: $0, as: UTF8.self) }.joined(separator: " ")
    }

    @Test func everyKindOfWriteKeepsItCorrect() throws {
        let shard = try begun()
        try write(shard, "a", ["x", "y"])
        try write(shard, "b", ["x"])
        try write(shard, "c", ["x"], generation: 6)
        try write(shard, "d", nil)
        #expect(try listing(shard) == "x:a x:b y:a ?c ?d")
        try write(shard, "a", ["z"])
        try shard.run(put("b", "plain"))
        try write(shard, "c", ["x"])
        #expect(try listing(shard) == "x:c z:a ?b ?d")
        try shard.run(.deleteRange(DeleteRangeRequest(range: .everything)))
        // The state and the definition.
        #expect(try shard.rows(.derived).count == 2)
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>)
    func theStateInMemoryIsTheStoredOne(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let shard = try Shard(.fhir)
        var timesKnown = 0
        for number in UInt64(1)...100 {
            let old = try shard.store.makeReader().derivedState()
            switch Int.random(in: 0..<6, using: &random) {
            case 0:
                try shard.run(
                    .derived(.begin(generation: number, definition: [], replacing: old?.pass ?? 0)))
            case 1:
                let advance = DerivedCommand.Advance(from: old?.cursor ?? [], to: [UInt8(number)])
                try shard.run(.derived(.step(pass: old?.pass ?? 0, entries: [], advance: advance)))
            case 2: try shard.run(put("plain", "v"))
            default:
                try write(shard, "a", ["t\(number)"], generation: old?.generation ?? 0)
                #expect(try old == nil || listing(shard).hasPrefix("t\(number):a"))
            }
            let quick = try shard.store.makeQuickReader()
            #expect(try quick.derivedState() == shard.store.makeReader().derivedState())
            if case .some = quick.knownIndexState { timesKnown += 1 }
        }
        #expect(timesKnown > 40)
    }

    @Test func aGroupSnapshotReplacesTheStateInMemory() throws {
        let (source, target) = (try begun(), try begun())
        try source.run(.derived(.begin(generation: 8, definition: [], replacing: 1)))
        try write(target, "a", ["x"])
        try GroupSnapshotTests.copy(source, to: target)
        #expect(try target.store.makeQuickReader().derivedState()?.generation == 8)
    }

    @Test func aGroupSnapshotCarriesTheIndex() throws {
        let source = try begun()
        try write(source, "a", ["x", "y"])
        try write(source, "b", nil)
        let target = try begun()
        try write(target, "c", ["z"])
        try GroupSnapshotTests.copy(source, to: target)
        #expect(try listing(target) == "x:a y:a ?b")
        #expect(try target.rows(.derived) == source.rows(.derived))
        #expect(try target.store.installedSnapshot?.index == source.store.appliedIndex)
    }

    @Test func staleStepsAreIgnoredAndNoStepMakesAVersion() throws {
        let shard = try Shard(.fhir)
        try shard.run(put("a", "1"))
        try shard.run(put("b", "1"))
        try shard.run(.derived(.begin(generation: 7, definition: [], replacing: 0)))
        try shard.run(.derived(.begin(generation: 8, definition: [], replacing: 0)))
        try write(shard, "b", ["new"])
        let entries = [("a", 2), ("b", 3)].map {
            DerivedCommand.Entry(
                revision: Revision($1), terms: DerivedTerms(key: bytes($0), terms: [bytes("old")]))
        }
        try shard.run(.derived(.step(pass: 2, entries: entries, advance: .init(from: [], to: nil))))
        #expect(try listing(shard) == "new:b")
        try shard.run(
            .derived(.step(pass: 3, entries: entries, advance: .init(from: bytes("z"), to: nil))))
        #expect(try shard.store.makeReader().derivedState()?.cursor == [])
        try shard.run(.derived(.step(pass: 3, entries: entries, advance: .init(from: [], to: nil))))
        #expect(try listing(shard) == "new:b old:a")
        #expect(
            try shard.store.makeReader().derivedState()
                == DerivedIndexState(generation: 7, pass: 3, cursor: nil, visited: 2))
        #expect(shard.store.revision == Revision(4))
    }

    @Test func guardsNoticeWhatMayMatch() throws {
        let shard = try begun()
        func holds(after change: () throws -> Void) throws -> Bool {
            let query = DerivedGuard(
                keyPrefix: bytes("p/"), clauses: [[.exact(bytes("x"))], [.prefix(bytes("y"))]],
                since: shard.store.revision)
            try change()
            return try write(shard, "other", [], guards: [query])
        }
        #expect(try holds { try write(shard, "p/1", ["x", "z"]) })
        #expect(try holds { try write(shard, "q/1", ["x", "y"]) })
        #expect(try !holds { try write(shard, "p/1", ["x", "y2"]) })
        #expect(try holds { try shard.run(delete("p/1")) })
        #expect(try !holds { try shard.run(put("p/2", "without terms")) })
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func aUnionDecidesLikeItsGuards(seed: UInt64)
        throws
    {
        var random = SeededGenerator(seed: seed)
        func word() -> String { String(Int.random(in: 0..<150, using: &random)) }
        let shard = try begun()
        var outcomes: Set<Bool> = []
        for _ in 0..<100 {
            let guards: [DerivedGuard] = (0..<5).map { number in
                let ranges: [TermRange] = [
                    .exact(bytes(word())), .prefix(bytes(word())),
                    TermRange(lower: bytes(word()), upper: bytes("2")),
                ]
                return DerivedGuard(
                    keyPrefix: bytes(number == 0 ? "q/" : "p/"),
                    clauses: [Array(ranges.prefix(number == 1 ? 3 : 2))],
                    since: shard.store.revision)
            }
            try write(shard, "p/1", [word(), word()])
            let holds: Bool = try write(shard, "other", [], guards: guards)
            #expect(try write(shard, "other", [], guards: DerivedGuard.united(guards)) == holds)
            outcomes.insert(holds)
        }
        #expect(outcomes.count == 2)
    }

    @Test func aUnionNeedsLevelSixAndCostsLittleForEachChange() throws {
        let shard = try begun()
        let guards: [DerivedGuard] = (0..<1_000).map {
            DerivedGuard(
                keyPrefix: bytes("p/"), clauses: [[.exact(bytes("x\($0)"))]],
                since: shard.store.revision)
        }
        for number in 0..<100 { try write(shard, "p/\(number)", ["y"]) }
        #expect(try !write(shard, "other", [], guards: guards))
        #expect(try write(shard, "other", [], guards: DerivedGuard.united(guards)))
        let command = DerivedCommand.txn(
            TxnRequest(), generation: 7, terms: [], guards: DerivedGuard.united(guards))
        #expect(entry(1, .derived(command)).semantics == ClusterLevel.six.semantics)
    }

    @Test func aRestoreRemovesIt() throws {
        let shard = try begun()
        try shard.run(.restoreBegin(restoreID: "r", revision: Revision(5), compactRevision: .none))
        #expect(try shard.rows(.derived).isEmpty)
        #expect(
            try Shard().refusal(.derived(.begin(generation: 1, definition: [], replacing: 0)))
                != nil)
    }

    @Test func aMissingTermIsFoundByTheScrubber() throws {
        let shard = try begun()
        try write(shard, "a", ["x"])
        _ = try shard.store.checkRows(from: [], bytesTarget: .max)
        var batch = WriteBatch()
        batch.delete(try #require(try shard.rows(.derived).last))
        try shard.engine.commit(batch)
        #expect(throws: RecordStoreError.self) {
            try shard.store.checkRows(from: [], bytesTarget: .max)
        }
    }

    @Test func aChangedByteIsFoundInEveryKindOfRow() throws {
        for number in 0..<6 {
            let shard = try begun()
            try write(shard, "a", ["x"])
            try write(shard, "b", nil)
            try shard.run(put("c", "v"))
            var row = try dump(shard.engine, without: Set(Table.allCases).subtracting([.derived]))[
                number]
            row[1][row[1].count / 2] ^= 4
            var batch = WriteBatch()
            batch.put(row[0], row[1])
            try shard.engine.commit(batch)
            #expect(throws: RecordStoreError.self) {
                try shard.store.checkRows(from: [], bytesTarget: .max)
            }
        }
    }

    /// docs/formats/derived-index.md.
    @Test func theWorkedExample() throws {
        let shard = try begun()
        try write(shard, "a", ["x"])
        let rows = try dump(shard.engine, without: Set(Table.allCases).subtracting([.derived]))
        #expect(
            rows.map { $0[0] }
                == ["01", "02", "03 0102 00", "04 78 0001 0102 00"].map { hex("0d 00000002" + $0) })
        #expect(
            rows.map { Bytes($0[1].dropLast($0[1].count > 1 ? 4 : 0)) }
                == ["01 0700000000000000 01 01 00 00", "01 01 64", "01 01 61 ea07 01 01 78", "01"]
                .map(hex))
    }

    @Test(arguments: 1...3 as ClosedRange<UInt64>) func commandsRoundTripAndDamagedOnesNeverTrap(
        seed: UInt64
    ) throws {
        var chance = SeededGenerator(seed: seed)
        let terms = [
            DerivedTerms(key: [1], terms: [[], [0, 2]]), DerivedTerms(key: [2], terms: nil),
        ]
        let commands: [DerivedCommand] = [
            .txn(
                TxnRequest(success: [put("k", "v")]), generation: 7, terms: terms,
                guards: [
                    DerivedGuard(keyPrefix: [1], clauses: [[.exact([3])], []], since: Revision(1))
                ]),
            .begin(generation: .max, definition: [1, 2], replacing: 1),
            .step(
                pass: 1, entries: terms.map { .init(revision: Revision(2), terms: $0) },
                advance: .init(from: [], to: [9])),
            .step(pass: 1, entries: [], advance: nil),
        ]
        let shard = try begun()
        for body in commands.map(Command.Body.derived) {
            let command = Command(
                id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1), body: body)
            #expect(try Command(decoding: command.encode()) == command)
            #expect(Command.semantics(ofEncoded: command.encode()) == SemanticsLevel(2))
            for _ in 0..<200 {
                var damaged = command.encode()
                damaged[12 + Int(chance.next() % UInt64(damaged.count - 12))] = UInt8(
                    truncatingIfNeeded: chance.next())
                if let decoded = try? Command(decoding: damaged) { try shard.run(decoded.body) }
            }
        }
        _ = try shard.store.checkRows(from: [], bytesTarget: .max)
    }
}
