import AccessModel
import Cryptography
import FHIRSearch
import NHSRecords
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import StoreAPI
import Synchronization
import Testing

@testable import BackupRepository
@testable import RecoveryRepository
@testable import RecoveryRestore

/// Whatever a point's index packs hold, a restore writes the rows that deriving every record gives.
@Suite struct RestoredIndexTests {
    /// The versions of a FHIR base.
    private final class Base: RestoreSource {
        private final class Stream: RowStream {
            var rows: Bytes?

            init(_ rows: Bytes) { self.rows = rows }
            func next() -> Bytes? { rows.take() }
        }

        let id = "base"
        let cluster: ClusterID? = nil
        let policy: Policy? = nil
        let settings: ClusterSettings? = nil
        var index: ArchivedIndex?
        private(set) var revision = Revision.initial
        private(set) var versions: [Bytes: [RecordVersion]] = [:]
        private(set) var passes = 0

        private var sorted: [RecordVersion] {
            versions.sorted { $0.key.lexicographicallyPrecedes($1.key) }.flatMap(\.value)
        }

        var keyspaces: [RestoredKeyspace] {
            var digest = LogicalDigest()
            let count = digest.add(rows: Bytes(sorted.flatMap { VersionRow.encode($0) })[...])
            return [
                RestoredKeyspace(
                    id: .fhir, point: .init(revision: revision, compactRevision: .none),
                    metadata: KeyspaceMetadata(), rowCount: count, digest: digest, index: index)
            ]
        }

        func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) -> any RowStream {
            passes += 1
            return Stream(sorted.flatMap { VersionRow.encode($0) })
        }

        /// One revision of puts, deletions and erasures.
        func change(_ random: inout SeededGenerator) {
            revision = revision.next
            let time = HybridTimestamp(microseconds: epoch.microseconds + UInt64(revision.rawValue))
            let numbers = Set((0..<3).map { _ in Int.random(in: 0..<40, using: &random) })
            for (sub, number) in numbers.sorted().enumerated() {
                let key = Bytes("Patient/p\(number)".utf8)
                let (old, chance) = (versions[key]?.last?.content, random.next() % 8)
                if old != nil, chance == 0 {
                    versions[key] = nil
                    continue
                }
                let family = "f\(random.next() % 12)"
                let json =
                    #"{"resourceType":"Patient","id":"p\#(number)","name":[{"family":"\#(family)"}]}"#
                // The entry covers the first term, and not the second.
                let terms = [family, "other"].map {
                    IndexTerm(name: Bytes("Patient.family".utf8), value: Bytes($0.utf8))
                }
                let record = Record(
                    key: key, value: Bytes(json.utf8),
                    createRevision: old?.createRevision ?? revision,
                    modRevision: revision, version: (old?.version ?? 0) + 1, timestamp: time,
                    terms: terms)
                versions[key, default: []].append(
                    RecordVersion(
                        key: key, modRevision: revision, subRevision: UInt32(sub), timestamp: time,
                        kind: old != nil && chance == 1 ? .deletion : .put(record)))
            }
        }
    }

    private final class Messages: Sendable {
        let lines = Mutex<[String]>([])

        func has(_ text: String) -> Bool { lines.withLock { $0.contains { $0.contains(text) } } }
    }

    private let base = Base()
    private let identity: AgeIdentity

    init() throws { identity = try AgeIdentity(secret: Bytes(repeating: 7, count: 32)) }

    /// Fills the base, and returns the rows of its index in small packs.
    private func point(_ random: inout SeededGenerator, withPostings: Bool = true) async throws
        -> [Bytes]
    {
        for _ in 0..<30 { base.change(&random) }
        let reader = try await load(base).store.makeReader()
        var (export, packs) = (try IndexExport(reader, withPostings: withPostings), [Bytes]())
        while let rows = try export?.next(bytesTarget: 300) { packs.append(rows.bytes) }
        return packs
    }

    /// - Parameter lost: the number of a pack to leave out of the store.
    private func archive(_ packs: [Bytes], at revision: Revision, lost: Int? = nil) throws
        -> ArchivedIndex
    {
        let bucket = MemoryBucket()
        let sealed: [Pack] = try packs.enumerated().map { number, rows in
            var count = 0
            try? PackedRows(rows).forEach { _, _ in count += 1 }
            let (pack, file) = try Pack.seal(rows, count: count, to: [identity.recipient])
            if number != lost { bucket.overlay(pack.key, file) }
            return pack
        }
        return ArchivedIndex(sealed, at: revision, in: bucket, identities: [identity])
    }

    /// The engine rows without the index's state, and the restore's messages.
    private func restore(
        with index: ArchivedIndex?, sample: UInt64? = nil
    ) async throws -> (rows: [[Bytes]], said: Messages) {
        base.index = index
        let said = Messages()
        let workspace = Workspace { line in said.lines.withLock { $0.append(line) } }
        let builder = GroupBuilder(
            base, settings: nil, level: .latest, meter: RestoreMeter([], workspace: quiet),
            workspace)
        var rows: [[Bytes]] = []
        let take: GroupBuild.Emit = { try $0.forEach { rows.append([Bytes($0), Bytes($1)]) } }
        do {
            try await builder.begin(base.keyspaces[0], sample: sample).stream(to: take)
        } catch is GroupBuild.RefusedCopy {
            workspace.note("started again")
            rows = []
            try await builder.begin(base.keyspaces[0], usesArchive: false).stream(to: take)
        }
        return (rows.filter { $0[0][0] != Table.derived.rawValue || $0[0][5] != 1 }, said)
    }

    @Test(arguments: 1...6 as ClosedRange<UInt64>)
    func laterChangesGiveTheRowsOfDerivingEverything(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let packs = try await point(&random, withPostings: seed % 3 != 0)
        let index = try archive(packs, at: base.revision)
        for _ in 0..<2 * (seed - 1) { base.change(&random) }
        let expected = try await restore(with: nil).rows
        let (rows, said) = try await restore(with: index)
        #expect(rows == expected)
        #expect(said.has("search index covers") && !said.has("covers 0") && !said.has("warning"))
    }

    @Test func theRestoredPostingsAreTheTermsOfTheLiveRecords() async throws {
        var random = SeededGenerator(seed: 9)
        base.index = try archive(try await point(&random), at: base.revision)
        for _ in 0..<5 { base.change(&random) }
        let before = base.passes
        let reader = try await load(base).store.makeReader()
        #expect(base.passes - before == 2, "one for the SearchParameters, and one for the records")
        var (expected, found) = (Set<[Bytes]>(), Set<[Bytes]>())
        let derive = Reindexing.index(restoring: [], .nhs).terms
        for record in base.versions.values.compactMap(\.last?.content) {
            for term in derive(record).terms ?? [] { expected.insert([term, record.key]) }
        }
        let postings = try reader.postings(in: TermRange(lower: [], upper: [0xFF]))
        while let posting = try postings.next() {
            found.insert([posting.term, try reader.derivedEntry(at: posting.position).key])
        }
        #expect(found == expected && expected.count > 100)
        #expect(try reader.derivedState()?.verification == .init())
    }

    @Test func aLostPackCostsOnlyTime() async throws {
        var random = SeededGenerator(seed: 2)
        let (packs, revision) = (try await point(&random), base.revision)
        base.change(&random)
        let expected = try await restore(with: nil).rows
        for lost in packs.indices {
            let (rows, said) = try await restore(with: try archive(packs, at: revision, lost: lost))
            #expect(
                rows == expected && said.has("cannot be read") && !said.has("FORGED"),
                "pack \(lost)")
        }
    }

    @Test func aCopyOfAnUnchangedIndexStartsAgainOnlyForItsBlocks() async throws {
        var random = SeededGenerator(seed: 8)
        let packs = try await point(&random)
        let expected = try await restore(with: nil).rows
        var restarts: [Bool] = []
        for lost in packs.indices {
            let (rows, said) = try await restore(
                with: try archive(packs, at: base.revision, lost: lost))
            #expect(rows == expected, "pack \(lost)")
            restarts.append(said.has("started again"))
        }
        #expect(restarts.prefix(3) == [false, false, false] && restarts.last == true)
    }

    @Test func changedBytesAndMovedPacksNeverReachTheIndex() async throws {
        var random = SeededGenerator(seed: 3)
        let packs = try await point(&random)
        let expected = try await restore(with: nil).rows
        var alarms = 0
        for round in 0..<60 {
            var changed = packs
            // A changed definition may be that of another valid index.
            let (one, other) = (
                Int.random(in: 1..<packs.count, using: &random),
                Int.random(in: 1..<packs.count, using: &random)
            )
            switch round % 6 {
            case 0: changed.swapAt(one, other)
            case 1: changed.insert(packs[one], at: other)
            case 2: changed.remove(at: one)
            default:
                let offset = Int.random(in: packs[one].indices, using: &random)
                changed[one][offset] ^= 1 << UInt8.random(in: 0..<8, using: &random)
            }
            let (rows, said) = try await restore(with: try archive(changed, at: base.revision))
            #expect(rows == expected, "round \(round)")
            if said.has("FORGED") { alarms += 1 }
        }
        #expect(alarms > 20)
    }

    @Test func aForgeryOfOneSideIsFoundWithoutASample() async throws {
        var random = SeededGenerator(seed: 4)
        let packs = try await point(&random)
        let expected = try await restore(with: nil).rows
        // The last byte of a pack of entries is in a term, and that of a pack of blocks in a position.
        for number in [1, packs.count - 2] {
            var changed = packs
            changed[number][packs[number].count - 1] &+= 1
            let (rows, said) = try await restore(
                with: try archive(changed, at: base.revision), sample: 0)
            #expect(rows == expected && said.has("warning"), "pack \(number)")
        }
    }

    @Test func anOfflineRestoreKeepsNothingOfACopyThatItsAuditRefuses() async throws {
        var random = SeededGenerator(seed: 6)
        let packs = try await point(&random)
        func restored(from packs: [Bytes], lost: Int? = nil) async throws -> [Bytes] {
            base.index = try archive(packs, at: base.revision, lost: lost)
            let reader = try await load(base).store.makeReader()
            var (export, found) = (try IndexExport(reader, withPostings: true), [Bytes]())
            while let rows = try export?.next(bytesTarget: 300) { found.append(rows.bytes) }
            return found
        }
        #expect(try await restored(from: packs) == packs)
        for number in 1..<packs.count {
            var changed = packs
            changed[number][packs[number].count - 1] &+= 1
            #expect(try await restored(from: changed) == packs, "changed pack \(number)")
            #expect(try await restored(from: packs, lost: number) == packs, "lost pack \(number)")
        }
    }

    @Test func anUnchangedIndexIsCopiedDuringItsAudit() async throws {
        var random = SeededGenerator(seed: 7)
        base.index = try archive(try await point(&random), at: base.revision)
        func build() async throws -> GroupBuild {
            let build = try await GroupBuilder(
                base, settings: nil, level: .five, meter: RestoreMeter([], workspace: quiet), quiet
            ).begin(base.keyspaces[0])
            try await OrderedJobs.run { jobs in
                let batches = try build.batches()
                while let batch = try await batches.next() {
                    try await build.start(batch, in: jobs, store: { _ in }, then: {})
                }
            }
            return build
        }
        var (copied, streamed) = (Bytes(), Bytes())
        let plan = try await build().prepareIndex { copied += $0.bytes }
        let plain = try await build()
        let digest = try await plain.streamDerived(try await plain.prepareIndex()) {
            streamed += $0.bytes
        }
        #expect(plan.copiedDigest == digest && copied == streamed && !copied.isEmpty)
    }

    @Test(arguments: [ClusterLevel.five, .six]) func aReplicaAcceptsTheRowsAndMissesNone(
        level: ClusterLevel
    ) async throws {
        var random = SeededGenerator(seed: 5)
        base.index = try archive(try await point(&random), at: base.revision)
        let keyspace = base.keyspaces[0]
        var rows: [(key: Bytes, value: Bytes)] = []
        try await GroupBuilder(
            base, settings: nil, level: level, meter: RestoreMeter([], workspace: quiet), quiet
        ).begin(keyspace).stream { try $0.forEach { rows.append((Bytes($0), Bytes($1))) } }
        let shard = try Shard(keyspace: .fhir)
        try shard.run(.restore(.begin(restoreID: "r", keyspace.point, keepsOtherRestore: false)))
        try shard.run(.restore(.stage(restoreID: "r")))
        func stage(without skipped: Int?) throws {
            var packed = PackedRows()
            for number in rows.indices where number != skipped {
                packed.append(rows[number].key, rows[number].value)
            }
            let staged = try StagedRestore(into: shard.store, attempt: LogIndex(2))
            try staged?.check(packed).write()
            _ = try staged?.seal(rowCount: keyspace.rowCount, digest: keyspace.digest)
        }
        try stage(without: nil)
        let derived = rows.indices.filter { rows[$0].key[0] == Table.derived.rawValue }
        #expect(Set(derived.map { rows[$0].key[5] }) == [1, 2, 3, 7])
        let terms = rows.indices.filter { rows[$0].key[0] == Table.index.rawValue }
        let live: Int = base.versions.values.count { $0.last?.content != nil }
        #expect(terms.count == (level == .five ? 2 * live : 0))
        for number in derived.prefix(4) + derived.suffix(2) {
            #expect(throws: RecordStoreError.self) { try stage(without: number) }
        }
    }

    /// The rows of the index's state and of its definition.
    @Test(arguments: [1, 2] as [UInt8]) func aPointSaysThatItLacksAnUnreadableIndex(kind: UInt8)
        async throws
    {
        let engine = MemoryEngine()
        let shard = try Shard(engine, keyspace: .fhir)
        try shard.run(.derived(.begin(generation: 7, definition: [1], replacing: 0)))
        let pass: UInt64 = shard.store.appliedIndex.rawValue
        try shard.run(.derived(.step(pass: pass, entries: [], advance: .init(from: [], to: nil))))
        try shard.run(.derived(.pack(epoch: 1, rows: 1)))
        var batch = WriteBatch()
        batch.put([Table.derived.rawValue, 0, 0, 0, 2, kind], [1, 2, 3])
        try engine.commit(batch)
        let said = Messages()
        let workspace = Workspace { line in said.lines.withLock { $0.append(line) } }
        try await withDirectory { path in
            let sink = DirectorySink(path: path + "/point", productVersion: "", workspace: quiet)
            try await PointCreator(sink: sink, workspace: workspace).copyIndex(
                of: try shard.store.makeReader())
        }
        #expect(said.has("warning: the search index of fhir cannot be read"))
    }
}
