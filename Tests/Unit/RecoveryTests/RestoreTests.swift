import AccessModel
import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecordStore
import StorageEngine
import StoreAPI
import Testing

@testable import RecoveryRepository
@testable import RecoveryRestore

@Suite struct RestoreTests {
    /// Points are appended some segments after their cut, as when their upload takes time.
    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func everyMomentRestoresToWhatTheShardHeld(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let archive = try Archive()
        var states: [(time: UTCTime, revision: Revision, records: [Record])] = []
        var uploading: ChainManifest? = try await archive.cutPoint()
        for step in 0..<40 {
            try archive.shard.changeAtRandom(&random)
            states.append(
                (archive.shard.now, archive.shard.store.revision, try archive.shard.records()))
            if random.next() % 3 == 0 || step == 39 { try await archive.segment() }
            if random.next() % 9 == 0 { try archive.shard.run(.compact(through: archive.position)) }
            if let point = uploading, random.next() % 5 == 0 || step == 39 {
                try await archive.append(point)
                uploading = nil
            } else if uploading == nil, step < 30, random.next() % 8 == 0 {
                uploading = try await archive.cutPoint()
            }
        }
        #expect(try await archive.chain().restorable.count == 1)
        for state in states {
            let target: RestoreTarget =
                Bool.random(using: &random)
                ? .time(state.time) : .revision(.default, state.revision)
            let restored = try await load(try await archive.source(target))
            #expect(try restored.records() == state.records, "\(target)")
            #expect(restored.store.skippedRevisions.gaps.last?.point == state.revision)
        }
    }

    /// The loader writes the derived tables itself, so they must be those that apply writes.
    @Test(arguments: [false, true]) func anOfflineRestoreHasTheRowsOfAnOnlineOne(startsClosed: Bool)
        async throws
    {
        var random = SeededGenerator(seed: 5)
        let archive = try Archive()
        try archive.shard.run(.lease(.grant(LeaseID(7), seconds: 60)))
        try archive.shard.change([put("lock", [1], lease: 7), put("freed", [1], lease: 7)])
        try archive.shard.change([put("freed", [2])])
        try archive.shard.run(.retention(.set(.revisions(900), erasesHistory: false)))
        try archive.shard.run(.retention(.hold(name: [0x61], revision: nil, seconds: 9_000)))
        for _ in 0..<60 { try archive.shard.changeAtRandom(&random) }
        try await archive.point()
        let source = try await archive.source(.only)
        let (keyspace, online) = (source.keyspaces[0], try Shard(startsClosed: startsClosed))
        try online.run(.restore(.begin(restoreID: "r", keyspace.point, keepsOtherRestore: false)))
        let rows = try #require(try await source.rows(of: .default, skippingThrough: nil).next())
        try online.run(.restoreRows(restoreID: "r", sequence: 0, rows: rows))
        try online.run(
            .restoreFinish(restoreID: "r", rowCount: keyspace.rowCount, digest: keyspace.digest))
        for _ in 0..<70 { try online.run(.retention(.advance)) }
        try online.run(
            .restore(
                .activate(
                    restoreID: "r", clockMicroseconds: online.now.microseconds,
                    metadata: keyspace.metadata)))

        let original = try archive.shard.store.makeReader()
        let everything = ChangeRead(
            from: .first(of: .initial), range: .everything, parts: .everything)
        for restored in [online, try await load(source)] {
            let reader = try restored.store.makeReader()
            #expect(try reader.changes(everything).changes == original.changes(everything).changes)
            #expect(try reader.metadata() == original.metadata())
            #expect(try reader.keys(of: LeaseID(7)) == [Bytes("lock".utf8)])
            // The export's audit compares table `revisions` with the versions.
            var export = try reader.exportRows()
            while !export.isAtEnd { _ = try export.nextRows(maxBytes: 1 << 20) }
            #expect(export.digest == keyspace.digest)
        }
    }

    @Test func aShardThatStartsClosedServesNothingBeforeOrAfterAnAbort() throws {
        let shard = try Shard(startsClosed: true)
        #expect(throws: RecordReadFailure.self) { try shard.records() }
        try shard.run(
            .restore(
                .begin(
                    restoreID: "r", .init(revision: Revision(2), compactRevision: .none),
                    keepsOtherRestore: true)))
        #expect(shard.store.restoreProgress.restoreID == "r")
        // Two keys with the same revision and sub-revision.
        let rows = try ["a", "b"].flatMap { key in
            let other = try Shard()
            try other.change([put(key, [1])])
            return try other.store.makeReader().exportChanges(after: .initial).chunks[0]
        }
        _ = try? shard.run(.restoreRows(restoreID: "r", sequence: 0, rows: rows))
        #expect(shard.store.restoreProgress.rowCount == 0)
        try shard.run(.restore(.abort(restoreID: "r")))
        #expect(throws: RecordReadFailure.self) { try shard.records() }
    }

    @Test func indexingARestoreHasSemanticsLevel3() throws {
        let command = Command(
            id: ProposalID(node: NodeID(1), incarnation: 1, sequence: 1),
            body: .restore(
                .index(restoreID: "r", .begin(generation: 1, definition: [1], replacing: 0))))
        #expect(Command.semantics(ofEncoded: command.encode()) == SemanticsLevel(3))
        #expect(try Command(decoding: command.encode()) == command)
    }

    /// Fails once, after some pieces, and notes where each reading starts.
    private final class Interrupted: RestoreSource, RowStream {
        let source: ChainSource
        var stream: (any RowStream)?
        var pieces: [Bytes] = []
        var left = 12
        var starts: [Bytes?] = []

        init(_ source: ChainSource) { self.source = source }
        var id: String { source.id }
        var cluster: ClusterID? { source.cluster }
        var policy: Policy? { source.policy }
        var settings: ClusterSettings? { source.settings }
        var keyspaces: [RestoredKeyspace] { source.keyspaces }

        func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream {
            starts.append(key)
            (stream, pieces) = (try source.rows(of: keyspace, skippingThrough: key), [])
            return self
        }

        func next() async throws -> Bytes? {
            left -= 1
            if left == 0 { throw CancellationError() }
            if pieces.isEmpty, var rest = try await stream?.next()?[...] {
                while !rest.isEmpty { pieces.append(Bytes(try RowView(taking: &rest).encoded)) }
            }
            return pieces.isEmpty ? nil : pieces.removeFirst()
        }
    }

    @Test func anInterruptedOfflineRestoreResumesAtItsCheckpoint() async throws {
        var random = SeededGenerator(seed: 6)
        let archive = try Archive()
        for _ in 0..<40 { try archive.shard.changeAtRandom(&random) }
        archive.position = archive.shard.store.revision
        try await archive.point()
        for _ in 0..<10 { try archive.shard.changeAtRandom(&random) }
        try await archive.segment()
        let source = Interrupted(try await archive.source(.latest))
        try await withDirectory { directory in
            let restore = OfflineRestore(source, workspace: quiet, batchBytes: 100)
            await #expect(throws: CancellationError.self) {
                try await restore.run(into: [directory])
            }
            #expect(
                try String(contentsOfFile: "\(directory)/restored", encoding: .utf8).contains(
                    "complete 0"))
            // It checks the digest of what is on disk.
            try await restore.run(into: [directory])
            #expect(source.starts.count == 2 && source.starts[1] != nil)
            #expect(
                try String(contentsOfFile: "\(directory)/restored", encoding: .utf8).contains(
                    "complete 1"))
            let other = OfflineRestore(try await archive.source(.manifest(1)), workspace: quiet)
            await #expect { try await other.run(into: [directory]) } throws: {
                "\($0)".contains("another backup or target")
            }
        }
    }

    @Test func aSegmentEndsBetweenRevisions() throws {
        let shard = try Shard()
        for _ in 0..<3 {
            try shard.change((0..<5).map { put("k\($0)", Bytes(repeating: 1, count: 100)) })
        }
        let export = try shard.store.makeReader().exportChanges(after: .initial, bytesTarget: 700)
        #expect(export.count == 10 && export.through == Revision(3))
        #expect(export.nextTimestamp?.microseconds == shard.now.microseconds)
    }

    @Test func scratchBlocksAreCompressed() throws {
        let file = try ScratchFile(in: quiet.scratch)
        let blocks: [Bytes] = [Bytes(repeating: 7, count: 100_000), [1]]
        for block in blocks { try file.append(block) }
        #expect(file.size < 1_000)
        var offset = 0
        let read = try blocks.map { _ in try file.block(at: &offset) }
        #expect(read == blocks && offset == file.size)
    }

    @Test(arguments: [0, 5, 13], [4, 4_096])
    func theSorterIsStableOverManyRuns(sharedBytes: Int, runsMax: Int) throws {
        var random = SeededGenerator(seed: 7)
        let sorter = ExternalSorter(scratch: quiet.scratch, memoryBytes: 2_000, runsMax: runsMax)
        let entries = (0..<3_000).map { number in
            let tail: Bytes = (0..<random.next() % 4).map { _ in UInt8(random.next() % 3) * 127 }
            return (
                key: Bytes(repeating: 0xFF, count: sharedBytes) + tail,
                value: Bytes("\(number)".utf8)
            )
        }
        for entry in entries { try sorter.add(key: entry.key[...], value: entry.value[...]) }
        let expected = entries.sorted { $0.key.lexicographicallyPrecedes($1.key) }.map(\.value)
        for _ in 0..<2 {
            let cursor = try sorter.cursor()
            var values: [Bytes] = []
            while let entry = try cursor.next() { values.append(Bytes(entry.value)) }
            #expect(values == expected)
        }
    }

    @Test func twoCursorsReadOneSorterAtOnce() throws {
        let sorter = ExternalSorter(scratch: quiet.scratch, memoryBytes: 1 << 20)
        for number in 0..<UInt64(40_000) {
            try sorter.add(
                key: ExternalSorter.ordered(number)[...],
                value: Bytes(repeating: UInt8(number % 251), count: 200)[...])
        }
        let cursors = try (0..<4).map { _ in try sorter.cursor() }
        DispatchQueue.concurrentPerform(iterations: cursors.count) { each in
            var read = 0
            while let entry = try? cursors[each].next(), entry.value.first == UInt8(read % 251) {
                read += 1
            }
            #expect(read == 40_000)
        }
    }
}
