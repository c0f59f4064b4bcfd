import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// The tiers of postings against a dictionary of each record's terms.
@Suite struct PostingTierTests {
    private final class History {
        var shard: Shard
        var model: [Bytes: (position: VersionPosition, terms: [Bytes])] = [:]
        var chance: SeededGenerator
        var policy = PackingPolicy()

        init(seed: UInt64) throws {
            chance = SeededGenerator(seed: seed)
            shard = try Shard(.fhir)
            (policy.looseBytesMin, policy.blocksMax, policy.seeksMax) = (0, 4, 2)
            try shard.run(.derived(.begin(generation: 7, definition: [], replacing: 0)))
            try shard.run(.derived(.step(pass: 1, entries: [], advance: .init(from: [], to: nil))))
        }

        func pick(_ bound: Int) -> Int { Int(chance.next() % UInt64(bound)) }

        /// Common and rare terms, with zeros, prefixes of each other, and some that only this key ever has.
        func terms(of key: Bytes) -> [Bytes] {
            var terms: Set<Bytes> = [
                [1], [2, UInt8(pick(3))], [2, 0, UInt8(pick(40))], [3] + key + [UInt8(pick(3))],
            ]
            for _ in 0..<pick(6) {
                terms.insert([4] + Bytes(repeating: UInt8(pick(4)), count: pick(200)))
            }
            return terms.sorted { $0.precedes($1) }
        }

        func key() -> Bytes { bytes("<key\(pick(150))>") }

        func write(_ keys: [Bytes]) throws {
            let derived = keys.map { DerivedTerms(key: $0, terms: terms(of: $0)) }
            let puts = keys.map { Operation.put(PutRequest(key: $0, value: [1])) }
            try shard.run(
                .derived(.txn(TxnRequest(success: puts), generation: 7, terms: derived, guards: []))
            )
            for (sub, record) in derived.enumerated() {
                let position = VersionPosition(
                    revision: shard.store.revision, subRevision: UInt32(sub))
                model[record.key] = (position, record.terms ?? [])
            }
        }

        var packing: DerivedIndexState.Packing? {
            get throws { try shard.store.makeReader().derivedState()?.packing }
        }

        func packStep() throws {
            policy.rowsMax = 1 + pick(300)
            let next = DerivedCommand.pack(epoch: (try packing?.epoch ?? 0) + 1, rows: 0)
            try shard.run(.derived(try shard.store.makeReader().nextPackingCommand(policy) ?? next))
        }

        func packAll() throws {
            repeat { try packStep() } while try packing?.cursor != nil
        }

        func step() throws {
            let key = key()
            switch pick(20) {
            case 0..<9:
                try write(
                    Array(Set((0...pick(8)).map { _ in self.key() })).sorted { $0.precedes($1) })
            case 9:
                try shard.run(.deleteRange(DeleteRangeRequest(range: .key(key))))
                model[key] = nil
            case 10, 11:
                guard let old = model[key] else { return }
                let new = pick(3) == 0 ? old.terms : terms(of: key)
                let entry = DerivedCommand.Entry(
                    revision: old.position.revision, terms: DerivedTerms(key: key, terms: new))
                try shard.run(.derived(.step(pass: 1, entries: [entry], advance: nil)))
                model[key] = (old.position, new)
            case 12, 13:
                try shard.run(.expunge(key: key))
                model[key] = nil
                #expect(try traces(of: key) == 0)
            default: try packStep()
            }
        }

        /// In rows of table `derived`, and within its blocks.
        func traces(of key: Bytes) throws -> Int {
            var count = 0
            for row in try dump(shard.engine, without: Set(Table.allCases).subtracting([.derived]))
            {
                if (row[0] + row[1]).contains(key) { count += 1 }
                guard row[0][5] == KeyLayout.DerivedRow.block.rawValue else { continue }
                try KeyLayout.forEachPosting(inBlock: row[0], row[1]) { posting, _, _ in
                    if posting.count < 40, Bytes(posting).contains(key) { count += 1 }
                }
            }
            return count
        }

        var expected: [Bytes] {
            model.values.flatMap { record in
                record.terms.map { KeyLayout.posting($0, record.position) }
            }
            .sorted { $0.precedes($1) }
        }

        func check() throws {
            let (reader, all) = (try shard.store.makeReader(), expected)
            var (export, exported) = (PostingExport(reader), [Bytes]())
            while let blocks = try export.next(bytesTarget: 2_000) {
                for block in blocks {
                    try block.body.withUnsafeBytes {
                        try PostingBlock.forEach(in: $0) { posting, _, _ in
                            exported.append(Bytes(posting))
                        }
                    }
                }
            }
            #expect(exported == all)
            _ = try shard.store.checkRows(from: [], bytesTarget: .max)
            guard !all.isEmpty else { return }
            for _ in 0..<6 { try checkScan(reader, all) }
            let terms = Set(model.values.flatMap(\.terms)).sorted { $0.precedes($1) }
            for descending in [false, true] {
                var (cursor, found) = (
                    try reader.terms(in: TermRange(lower: [], upper: [9]), descending: descending),
                    [Bytes]()
                )
                while let term = try cursor.next() { found.append(term) }
                #expect(found == (descending ? terms.reversed() : terms))
            }
        }

        /// A range in either direction, with seeks both ways to postings and to places between them.
        private func checkScan(_ reader: RecordReader, _ all: [Bytes]) throws {
            func place(near index: Int) -> Bytes {
                let posting = all[min(max(0, index), all.count - 1)]
                return [posting, posting + [0], Bytes(posting.dropLast(pick(4)))][pick(3)]
            }
            let range = RawRange(
                lower: place(near: pick(all.count / 2 + 1)),
                upper: place(near: all.count - pick(all.count / 2 + 1)))
            let descending = pick(2) == 0
            let inRange =
                descending ? all.filter(range.contains).reversed() : all.filter(range.contains)
            let scan = try PostingScan(
                reader.tables, reader.layout, try reader.packing(), range, descending: descending)
            var next = 0
            for _ in 0..<400 {
                if pick(6) == 0, next < inRange.count {
                    let distance = [pick(5), pick(60), -pick(60)][pick(3)]
                    let target = place(near: all.lowerBound(inRange[next]) + distance)
                    scan.seek(to: target)
                    next = binarySearch(from: 0, to: inRange.count) {
                        descending ? !target.precedes(inRange[$0]) : !inRange[$0].precedes(target)
                    }
                }
                try #require(try scan.next() == (next < inRange.count))
                guard next < inRange.count else { return }
                try #require(Bytes(scan.head) == inRange[next])
                next += 1
            }
        }
    }

    private func kinds(_ shard: Shard) throws -> Set<UInt8> {
        Set(try shard.rows(.derived).map { $0[5] })
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>) func generatedHistoriesMatchTheModel(
        seed: UInt64
    ) throws {
        let history = try History(seed: seed)
        for number in 1...300 {
            try history.step()
            if number % 15 == 0 { try history.check() }
            if number % 100 == 0 {
                let copy = try Shard(.fhir)
                try GroupSnapshotTests.copy(history.shard, to: copy)
                history.shard = copy
            }
        }
        #expect(try #require(try history.packing).epoch > 2)
        try history.packAll()
        try history.packAll()
        try history.check()
        // The state, the definition, entries and blocks.
        #expect(try kinds(history.shard) == [1, 2, 3, 7])
        #expect(
            try history.shard.rows(.derived).count < history.model.count + history.expected.count
                / 20)
    }

    @Test func oneBatchAndManyGiveTheSameRows() throws {
        func terms(_ key: String, _ term: String) -> Command.Body {
            .derived(
                .txn(
                    TxnRequest(success: [put(key, "v")]), generation: 7,
                    terms: [DerivedTerms(key: bytes(key), terms: [bytes(term), bytes("z")])],
                    guards: []))
        }
        let commands: [Command.Body] = [
            .derived(.begin(generation: 7, definition: [], replacing: 0)), terms("a", "x"),
            terms("b", "y"),
            .derived(.pack(epoch: 1, rows: 0)), terms("a", "w"), .derived(.pack(epoch: 1, rows: 2)),
            .expunge(key: bytes("b")), .derived(.pack(epoch: 3, rows: 9)),
            .derived(.pack(epoch: 1, rows: 9)),
            .derived(.pack(epoch: 2, rows: 0)), .derived(.pack(epoch: 2, rows: 9)),
        ]
        let (one, many) = (try Shard(.fhir), try Shard(.fhir))
        _ = try one.store.apply(
            commands.enumerated().map { entry(UInt64($0.offset + 1), $0.element) })
        for command in commands { try many.run(command) }
        #expect(try dump(one.engine, without: [.removal]) == dump(many.engine, without: [.removal]))
        // The worked example of docs/formats/derived-index.md.
        let block = try #require(
            try dump(one.engine, without: Set(Table.allCases).subtracting([.derived])).last)
        #expect(block[0] == hex("0d 00000002 07 7a 0001 0104 00"))
        #expect(
            Bytes(block[1].dropLast(4)) == hex("01 00 06 77 0001 0104 00 00 06 7a 0001 0104 00"))
    }

    @Test func packingNeedsLevelFiveAndWaitsForEnoughRows() throws {
        let command = Command(
            id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1),
            body: .derived(.pack(epoch: 3, rows: 9)))
        #expect(try Command(decoding: command.encode()) == command)
        #expect(Command.semantics(ofEncoded: command.encode()) == ClusterLevel.five.semantics)
        let history = try History(seed: 1)
        try history.write([bytes("a")])
        #expect(try history.shard.store.makeReader().nextPackingCommand() == nil)
        #expect(
            try history.shard.store.makeReader().nextPackingCommand(history.policy)
                == .pack(epoch: 1, rows: 0))
    }

    @Test func theScrubberFindsALostOrChangedBlock() throws {
        for isLost in [false, true] {
            let history = try History(seed: 2)
            for _ in 0..<40 { try history.write([history.key()]) }
            try history.packAll()
            var row = try #require(
                try dump(history.shard.engine).first { $0[0].starts(with: hex("0d 00000002 07")) })
            row[1][9] ^= 1
            var batch = WriteBatch()
            if isLost { batch.delete(row[0]) } else { batch.put(row[0], row[1]) }
            try history.shard.engine.commit(batch)
            #expect(throws: RecordStoreError.self) {
                try history.shard.store.checkRows(from: [], bytesTarget: .max)
            }
            guard !isLost else { continue }
            #expect(throws: RecordReadFailure.self) {
                try history.shard.store.makeReader().postings(in: TermRange(lower: [], upper: [9]))
                    .next()
            }
        }
    }

    /// With a right checksum, so that the decoders meet the damage.
    @Test(arguments: 1...2 as ClosedRange<UInt64>) func malformedBlocksNeverTrap(seed: UInt64)
        throws
    {
        let history = try History(seed: seed)
        for _ in 0..<6 { try history.write([history.key()]) }
        try history.packAll()
        let row = try #require(
            try dump(history.shard.engine).last { $0[0].starts(with: hex("0d 00000002 07")) })
        var refused = 0
        for _ in 0..<500 {
            var body = Bytes(row[1].dropLast(4 + (history.pick(4) == 0 ? history.pick(9) : 0)))
            for _ in 0...history.pick(3) {
                body[history.pick(body.count)] = UInt8(history.pick(256))
            }
            var (value, batch) = (ByteWriter(), WriteBatch())
            value.writeRaw(body)
            let sealed = value.seal(under: row[0])
            batch.put(row[0], sealed)
            try history.shard.engine.commit(batch)
            if (try? KeyLayout.forEachPosting(inBlock: row[0], sealed)) == nil { refused += 1 }
            let reader = try history.shard.store.makeReader()
            for descending in [false, true] {
                var terms = try reader.terms(
                    in: TermRange(lower: [2], upper: [9]), descending: descending)
                for _ in 0..<50 where (try? terms.next()) == nil { break }
            }
            var export = PostingExport(reader)
            _ = try? export.next(bytesTarget: .max)
        }
        #expect(refused > 100)
    }

    @Test func overlappingBlocksAreAnErrorForABackupAndForPacking() throws {
        let history = try History(seed: 1)
        try history.write([history.key()])
        try history.packAll()
        var (writer, batch) = (PostingBlock.Writer(), WriteBatch())
        for term: Bytes in [[1], [8]] {
            _ = writer.add(KeyLayout.posting(term, .first(of: .initial)))
        }
        let finished = writer.finish()
        let block = try #require(finished)
        let row = try history.shard.store.makeReader().layout.derived(block: block)
        batch.put(row.key, row.value)
        try history.shard.engine.commit(batch)
        #expect(throws: RecordStoreError.self) {
            var export = PostingExport(try history.shard.store.makeReader())
            _ = try export.next(bytesTarget: .max)
        }
        let key = bytes("other")
        try history.shard.run(
            .derived(
                .txn(
                    TxnRequest(success: [.put(PutRequest(key: key, value: [1]))]), generation: 7,
                    terms: [DerivedTerms(key: key, terms: [[1], [7]])], guards: [])))
        #expect(throws: RecordStoreError.self) { try history.packAll() }
    }

    /// The planner subtracts revisions, and relies on the order of the bytes.
    @Test(arguments: ["08 8000000000000000 00", "02 0005 00", "01 05 01 00"])
    func aPositionHasOneEncodingAndNoSign(text: String) {
        let row = hex(text)
        let position = try? KeyLayout.position(in: row.span, from: 0)
        #expect(position == nil)
    }
}
