import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Testing

/// A replica ingests the engine rows that apply has written in another shard.
@Suite struct IngestionTests {
    private typealias Rows = [(key: Bytes, value: Bytes)]

    private let source: Shard
    private let rows: Rows
    private let tally: (count: UInt64, digest: LogicalDigest)

    init() throws {
        var random = SeededGenerator(seed: 3)
        let engine = MemoryEngine()
        let source = try Shard(engine, keyspace: .fhir)
        for _ in 0..<12 { try source.changeAtRandom(&random) }
        try source.run(.derived(.begin(generation: 1, definition: [1], replacing: 0)))
        let entries = try source.records().map {
            DerivedCommand.Entry(
                revision: $0.modRevision, terms: DerivedTerms(key: $0.key, terms: [[0], $0.value]))
        }
        let pass = source.store.appliedIndex.rawValue
        try source.run(
            .derived(.step(pass: pass, entries: entries, advance: .init(from: [], to: nil))))
        for _ in 0..<3 { try source.run(.derived(.pack(epoch: 1, rows: 1_000))) }
        var export = try source.store.makeReader().exportRows()
        while !export.isAtEnd { _ = try export.nextRows(maxBytes: 1 << 20) }
        (self.source, rows, tally) = (
            source, try Self.rows(in: engine), (export.count, export.digest)
        )
    }

    private static func rows(in engine: MemoryEngine) throws -> Rows {
        var rows = Rows()
        let iterator = try engine.makeReadView().makeIterator(lower: [], upper: nil)
        iterator.seek(to: [])
        while iterator.isValid {
            rows.append((iterator.key, iterator.value))
            iterator.next()
        }
        return rows.filter { !(Table.applied.rawValue...Table.installation.rawValue ~= $0.key[0]) }
    }

    private func replica(_ engine: MemoryEngine = MemoryEngine()) throws -> Shard {
        let shard = try Shard(engine, keyspace: .fhir)
        let point = try source.store.makeReader().restorePoint
        try shard.run(.restore(.begin(restoreID: "r", point, keepsOtherRestore: false)))
        try shard.run(.restore(.stage(restoreID: "r")))
        return shard
    }

    private static func packed(_ rows: Rows) -> Bytes {
        var packed = PackedRows()
        for (key, value) in rows { packed.append(key, value) }
        return packed.bytes
    }

    private func stage(_ bytes: Bytes, on shard: Shard) throws -> (StagedRestore, Command.Body) {
        let found = try StagedRestore(into: shard.store, attempt: LogIndex(2))
        let staged = try #require(found)
        try staged.check(PackedRows(bytes)).write()
        let receipt = try staged.seal(rowCount: tally.count, digest: tally.digest)
        return (staged, .restore(.adopt(restoreID: "r", receipt)))
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func ingestedRowsSurviveACrashAndTravelInASnapshot(seed: UInt64) throws {
        var engine = MemoryEngine()
        let (staged, adopt) = try stage(Self.packed(rows), on: try replica(engine))
        #expect(try staged.install())
        engine = engine.crash(seed: seed)
        let (crashed, absent) = (try Shard(engine, keyspace: .fhir), try replica())
        #expect(throws: RecordStoreError.rowsNotIngested) { try absent.run(adopt) }

        let incoming = try absent.store.makeIncomingSnapshot()
        try incoming.add(try crashed.store.makeGroupSnapshot().part(from: []))
        _ = try absent.store.install(incoming)
        for shard in [crashed, absent] {
            try shard.run(adopt)
            try shard.run(adopt)
            shard.now = source.now
            try shard.run(.restore(.activate(restoreID: "r", clockMicroseconds: 1 << 40)))
            #expect(try shard.records() == source.records())
        }
        #expect(crashed.store.effectDigest == absent.store.effectDigest)
        #expect(try Self.packed(Self.rows(in: engine)) == Self.packed(rows))
    }

    @Test(
        arguments: [RestoreCommand.abort(restoreID: "r"), .stage(restoreID: "r")], [false, true])
    func anEndedAttemptLeavesNoRows(end: RestoreCommand, installsFirst: Bool) throws {
        let engine = MemoryEngine()
        let shard = try replica(engine)
        let (staged, adopt) = try stage(Self.packed(rows), on: shard)
        if installsFirst { _ = try staged.install() }
        // Only some replicas have rows, so none may pass for an empty restore.
        try shard.run(.restoreFinish(restoreID: "r", rowCount: 0, digest: LogicalDigest()))
        try shard.run(.restore(end))
        if !installsFirst { _ = try staged.install() }
        try shard.run(adopt)
        #expect(shard.store.restoreProgress.phase != .verified)
        #expect(try Self.rows(in: engine).isEmpty)
    }

    /// The leases come only with the activation.
    @Test func theScrubberAcceptsIngestedKeysOfALease() throws {
        let (engine, shard) = (MemoryEngine(), try Shard(startsClosed: true))
        let leased = try Shard(engine)
        try leased.run(.lease(.grant(LeaseID(7), seconds: 60)))
        try leased.change([put("lock", [1], lease: 7)])
        let reader = try leased.store.makeReader()
        var export = try reader.exportRows()
        while !export.isAtEnd { _ = try export.nextRows(maxBytes: 1 << 20) }
        try shard.run(
            .restore(.begin(restoreID: "r", reader.restorePoint, keepsOtherRestore: false)))
        try shard.run(.restore(.stage(restoreID: "r")))
        let staged = try StagedRestore(into: shard.store, attempt: LogIndex(2))
        let rows = try Self.rows(in: engine).filter { $0.key[0] != Table.leases.rawValue }
        try staged?.check(PackedRows(Self.packed(rows))).write()
        _ = try staged?.seal(rowCount: export.count, digest: export.digest)
        #expect(try staged?.install() == true)
        #expect(try shard.store.checkRows(from: [], bytesTarget: .max).next == nil)
    }

    @Test func missingRepeatedForeignAndDamagedRowsAreRefused() throws {
        var (random, faulty) = (SeededGenerator(seed: 1), [Rows]())
        for index in rows.indices {
            var changed = [Rows](repeating: rows, count: 6)
            changed[0].remove(at: index)
            changed[1].insert(rows[index], at: index)
            changed[2][index].key[4] ^= 1
            changed[3][index].key[0] = Table.applied.rawValue
            changed[4][index].value[Int.random(in: rows[index].value.indices, using: &random)] ^= 4
            changed[5][index].key.removeLast(
                Int.random(in: 1...rows[index].key.count, using: &random))
            faulty += changed
        }
        let shard = try replica()
        for bytes in faulty.map(Self.packed) + [Bytes(Self.packed(rows).dropLast())] {
            #expect(throws: RecordStoreError.self) { _ = try stage(bytes, on: shard) }
        }
    }

    @Test(arguments: [nil, "root"]) func itsEntriesHaveSemanticsLevel4(actor: String?) throws {
        let adopt = try stage(Self.packed(rows), on: try replica()).1
        for body in [.restore(.stage(restoreID: "r")), adopt] {
            let id = ProposalID(node: NodeID(1), incarnation: 1, sequence: 1)
            let bytes = Command(id: id, body: body, actor: actor).encode()
            #expect(Command.semantics(ofEncoded: bytes) == SemanticsLevel(4))
        }
    }
}
