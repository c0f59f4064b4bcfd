import BackupRepository
import BoltFile
import Foundation
import Primitives
import RecordModel
import RecordStore
import Synchronization
import Testing

@testable import RecoveryRepository
@testable import RecoveryRestore

@Suite struct ArchivedExpungeTests {
    private func versions(_ shard: Shard) throws -> [RecordVersion] {
        var export = try shard.store.makeReader().exportRows()
        return try VersionRow.decodeAll(try export.nextRows(maxBytes: .max))
    }

    /// The erased versions are in the point, in segments, or not yet archived.
    @Test(arguments: 1...4 as ClosedRange<UInt64>)
    func aRestoreToAfterItHasTheVersionsOfTheShard(seed: UInt64) async throws {
        var random = SeededGenerator(seed: seed)
        let archive = try Archive()
        for _ in 0..<60 { try archive.shard.changeAtRandom(&random) }
        // Its versions span several packs.
        for number in 0..<30 { try archive.shard.change([put("k5", [UInt8(number)])], by: "bob") }
        try await archive.point()
        archive.position = archive.shard.store.revision
        var states: [(time: UTCTime, versions: [RecordVersion])] = []
        for step in 0..<40 {
            try archive.shard.changeAtRandom(&random)
            if random.next() % 3 == 0 || step == 20 {
                let key = step == 20 ? "k5" : "k\(random.next() % 10)"
                try archive.shard.run(.expunge(key: Bytes(key.utf8)), by: "ann")
            }
            guard random.next() % 4 == 0 || step == 39 else { continue }
            try await archive.segment()
            states.append((archive.shard.now, try versions(archive.shard)))
        }
        #expect(states.last?.versions.contains { $0.isExpunge && $0.actor == "ann" } == true)
        for state in states {
            let restored = try await load(try await archive.source(.time(state.time)))
            #expect(try versions(restored) == state.versions, "\(state.time)")
        }
        try await archive.point()
        #expect(
            try versions(try await load(try await archive.source(.latest))) == states.last?.versions
        )
        var verifier = ChainVerifier(
            try await archive.chain(), identities: [archive.identity], workspace: quiet)
        _ = try await verifier.verifyAll()
        #expect(verifier.problems.isEmpty)
    }

    /// In an export to etcd, a marker is a tombstone without a put before it.
    @Test func anEtcdSnapshotWithAMarkerCanBeImported() async throws {
        func write(_ file: inout BoltWriter) {
            var key = ByteWriter()
            key.writeBigEndian(Int64(5))
            key.write(UInt8(ascii: "_"))
            key.writeBigEndian(Int64(0))
            key.write(UInt8(ascii: "t"))
            file.begin(Bytes("key".utf8))
            // mvccpb.KeyValue with the key "a".
            file.add(key.bytes, [0x0A, 1, 0x61])
            file.end()
            file.finish()
        }
        var measure = BoltWriter()
        write(&measure)
        var file = BoltWriter(pageCount: measure.pageCount)
        write(&file)
        let pages = file.takePages()
        try await withDirectory { directory in
            try Data(pages).write(to: URL(fileURLWithPath: "\(directory)/etcd.db"))
            let source = try EtcdSource(
                path: "\(directory)/etcd.db", keyspace: .default, workspace: quiet)
            let restored = try await load(source)
            #expect(try versions(restored).isEmpty)
            #expect(restored.store.skippedRevisions.gaps.last?.point == Revision(5))
        }
    }

    @Test(arguments: [false, true], [false, true])
    func aVersionThatWasErasedBeforeItWasArchivedIsReported(isArchived: Bool, isAlone: Bool)
        async throws
    {
        let archive = try Archive()
        try archive.shard.change([put("a", [1])])
        try await archive.point()
        try await archive.segment()
        try archive.shard.change((isAlone ? [] : [put("b", [2])]) + [put("a", [2])])
        let between = archive.shard.now.adding(microseconds: 5)
        if isArchived { try await archive.segment() }
        try archive.shard.run(.expunge(key: [0x61]))
        try await archive.segment()
        let (chain, keys) = (try await archive.chain(), [archive.identity])
        for time in [between, archive.shard.now] {
            let said = Mutex("")
            _ = try await ChainSource(
                try await RestorePlan(.time(time), in: chain, identities: keys), in: chain,
                identities: keys,
                workspace: Workspace { line in said.withLock { $0 += line } })
            let isWarned = said.withLock {
                $0.contains("1 record may be restored in an older version")
            }
            #expect(isWarned == (time == between && !isArchived))
        }
    }

    @Test func aRestoreToBeforeItHasTheArchivedRecord() async throws {
        let archive = try Archive()
        try await archive.point()
        try archive.shard.change([put("a", [1])])
        try await archive.segment()
        let before = archive.shard.now
        try archive.shard.change([put("a", [2])])
        let unarchived = archive.shard.now
        try archive.shard.run(.expunge(key: [0x61]))
        try await archive.segment()
        for time in [before, unarchived] {
            let restored = try await load(try await archive.source(.time(time)))
            #expect(try restored.records().map(\.value) == [[1]])
        }
        #expect(try await load(try await archive.source(.latest)).records().isEmpty)
    }
}
