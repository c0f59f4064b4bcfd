import Primitives
import RecordModel
import StorageEngine
import Testing

@testable import RecordStore

/// A base takes its restored index while it serves. Its twin has had the whole index from the start.
@Suite struct RestoredIndexTests {
    private struct Restore {
        var patients: PatientTerms
        let early: Shard
        let twin: Shard
        var parts: [RestoredIndex.Part] = []

        init(seed: UInt64) throws {
            patients = PatientTerms(seed: seed, keyCount: 30)
            let source = try Shard(.fhir)
            try source.run(.derived(.begin(generation: 7, definition: [1], replacing: 0)))
            try source.run(.derived(.pack(epoch: 0, rows: 0)))
            for _ in 0..<60 { try source.run(patients.write()) }
            for _ in 0..<2 { try source.run(.derived(.pack(epoch: 1, rows: 8_192))) }
            let layout = source.store.layout
            let records = try source.range(RangeRequest(range: .everything)).records
            let needed = Set(
                records.flatMap { record in
                    let cover = TermCover(key: record.key, in: layout)
                    return record.terms.filter { cover?.claim(of: $0) ?? .row == .row }.map {
                        layout.index($0, record.key)
                    }
                })
            let later = try dump(source.engine).filter { row in
                layout.indexRange.contains(row[0])
                    ? !needed.contains(row[0])
                    : row[0].first == Table.derived.rawValue && row[0][5] > 2
            }
            var index = DerivedIndexState(
                generation: 7, pass: 1, cursor: nil, visited: 0,
                packing: .restored(through: source.store.revision, pass: 1))
            twin = try Self.copy(source, index, without: [])
            index.cursor = []
            index.restoring = RestoredIndex(
                revision: source.store.revision, records: UInt64(records.count), generation: 7,
                secondsLeft: 90)
            early = try Self.copy(source, index, without: Set(later.map { $0[0] }))
            for start in stride(from: 0, to: later.count, by: 7) {
                var rows = PackedRows()
                for row in later[start...].prefix(7) { rows.append(row[0], row[1]) }
                parts.append(
                    .init(
                        sequence: UInt64(parts.count), follows: parts.last?.checksum ?? 7,
                        rows: rows.bytes,
                        isLast: start + 7 >= later.count, secondsLeft: 90))
            }
        }

        /// As an ingestion leaves it, after the activation.
        private static func copy(_ source: Shard, _ index: DerivedIndexState, without: Set<Bytes>)
            throws -> Shard
        {
            let (engine, layout) = (MemoryEngine(), source.store.layout)
            var batch = WriteBatch()
            for row in try dump(source.engine) where !without.contains(row[0]) {
                batch.put(row[0], row[1])
            }
            var state = try AppliedState.load(from: source.engine.makeReadView(), layout)
            state.restore = RestoreState(
                "r", to: .init(revision: state.revision, compactRevision: .none))
            state.restore?.progress.phase = .active
            batch.put(KeyLayout.applied(layout.group), state.encode(group: layout.group))
            batch.put(layout.derived(.state), index.encode(under: layout.derived(.state)))
            try engine.commit(batch)
            return try Shard(.fhir, engine: engine)
        }

        func send(_ part: RestoredIndex.Part) throws -> CommandRefusal? {
            try early.refusal(.restore(.indexRows(restoreID: "r", part)))
        }

        mutating func writeToBoth() throws {
            let body =
                patients.below(3) == 0 ? try patients.step(in: twin, pass: 1) : patients.write()
            for shard in [early, twin] { try shard.run(body) }
        }

        mutating func expectTheSameIndex() throws {
            #expect(try early.store.makeReader().derivedState()?.restoring == nil)
            #expect(try Self.index(of: early) == Self.index(of: twin))
            try early.scrub()
            for _ in 0..<40 {
                let match = patients.match()
                #expect(try early.keys(matching: match) == twin.scannedKeys(matching: match))
            }
        }

        /// It fails if a posting has no entry.
        static func index(of shard: Shard) throws -> [[Bytes]] {
            let reader = try shard.store.makeReader()
            let postings = try reader.postings(in: TermRange(lower: [], upper: [0xFF]))
            var rows: [[Bytes]] = [try reader.unindexedKeys(failed: true, limit: 99)]
            while let posting = try postings.next() {
                let entry = try reader.derivedEntry(at: posting.position)
                rows.append([posting.term, entry.key] + entry.terms)
            }
            return rows
        }
    }

    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func writesMeanwhileLeaveTheSameIndex(seed: UInt64) throws {
        var restore = try Restore(seed: seed)
        for part in restore.parts {
            for _ in 0..<2 { try restore.writeToBoth() }
            for _ in 0..<2 { #expect(try restore.send(part) == nil) }
            try restore.early.scrub()
            _ = try Restore.index(of: restore.early)
        }
        try restore.expectTheSameIndex()
        for shard in [restore.early, restore.twin] {
            for number in 0..<30 {
                for type in ["Patient", "Other"] {
                    try shard.run(.expunge(key: bytes("\(type)/\(number)")))
                }
            }
            // The state and the definition.
            #expect(try shard.rows(.derived).count == 2 && shard.rows(.index).isEmpty)
        }
    }

    @Test(arguments: 1...8 as ClosedRange<UInt64>)
    func theLeadersPassCompletesAnAbandonedIndex(seed: UInt64) throws {
        var restore = try Restore(seed: seed)
        let sent = restore.patients.below(restore.parts.count)
        for part in restore.parts[..<sent] {
            try restore.writeToBoth()
            #expect(try restore.send(part) == nil)
        }
        let (early, twin) = (restore.early, restore.twin)
        try early.run(.derived(.begin(generation: 7, definition: [1], replacing: 1)))
        let pass = early.store.appliedIndex.rawValue
        #expect(try restore.send(restore.parts[sent]) != nil)
        let entries = try twin.range(RangeRequest(range: .everything)).records.map { record in
            DerivedCommand.Entry(
                revision: record.modRevision,
                terms: DerivedTerms(
                    key: record.key, terms: restore.patients.terms(of: record.key).derived))
        }
        try early.run(
            .derived(.step(pass: pass, entries: entries, advance: .init(from: [], to: nil))))
        try twin.run(.derived(.step(pass: 1, entries: entries, advance: nil)))
        try restore.expectTheSameIndex()
    }

    @Test func theRecordsOfAPartsTermsArePrefetched() throws {
        let restore = try Restore(seed: 1)
        let (store, layout) = (restore.early.store, restore.early.store.layout)
        var total = 0
        for part in restore.parts {
            var keys: Set<Bytes> = []
            try PackedRows(part.rows).forEach { row, _ in
                guard row.first == Table.index.rawValue else { return }
                keys.insert(try layout.parse(index: Bytes(row)).key)
            }
            let command = Command(
                id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1),
                body: .restore(.indexRows(restoreID: "r", part)))
            let entry = LogEntry(
                term: Term(1), index: store.appliedIndex.next, timestamp: .zero,
                semantics: ClusterLevel.latest.semantics, payload: .command(command.encode()))
            #expect(Prefetch([entry], of: store)?.count == keys.count)
            total += keys.count
        }
        #expect(total > 0)
    }

    @Test func whatNeedsTheIndexIsRefusedMeanwhile() throws {
        let early = try Restore(seed: 1).early
        let waiting = CommandRefusal.indexRestoring(secondsLeft: 90)
        #expect(try early.refusal(.expunge(key: bytes("Patient/1"))) == waiting)
        let write = RecordWrite(
            key: [1], change: .delete, conditions: [.termUnused(term("Patient.family", "ng"))])
        #expect(try early.refusal(.write(RecordBatch([write]), nil)) == waiting)
        for (name, prefix) in [
            ("Patient._id", ""), ("Patient.identifier|", "https://fhir.nhs.uk/Id/nhs-number\0"),
        ] {
            let match = TermMatch(name: bytes(name), values: .prefix(bytes(prefix)))
            let found = try early.keys(matching: match)
            #expect(try !found.isEmpty && found == early.scannedKeys(matching: match))
        }
    }

    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func damagedOrMissingPartsAreRefusals(seed: UInt64) throws {
        var restore = try Restore(seed: seed)
        for part in restore.parts {
            var (early, other, cut) = (part, part, part)
            (early.sequence, other.follows) = (part.sequence + 1, part.follows &+ 1)
            cut.rows.removeLast()
            var refused = [early, other, cut]
            if !part.isLast {
                refused.append(
                    .init(
                        sequence: part.sequence, follows: part.follows, rows: [], isLast: true,
                        secondsLeft: 0))
            }
            for wrong in refused { #expect(try restore.send(wrong) != nil) }
            #expect(try restore.send(part) == nil)
        }
        try restore.expectTheSameIndex()

        let fuzzed = try Restore(seed: seed)
        for part in fuzzed.parts {
            var damaged = part
            damaged.rows[restore.patients.below(part.rows.count)] ^= UInt8(
                1 + restore.patients.below(255))
            // Damage is no failure of the store. A row of table `index` has no checksum, and is ignored unless it is true.
            guard try fuzzed.send(damaged) != nil else { continue }
            _ = try fuzzed.send(part)
        }
        try fuzzed.early.scrub()
    }
}
