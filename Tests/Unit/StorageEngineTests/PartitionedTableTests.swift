import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// Tables whose filter exceeds the block cache, as those of a FHIR index do.
@Suite struct PartitionedTableTests {
    private let directory: TemporaryDirectory

    init() throws { directory = try TemporaryDirectory() }

    private static func key(_ number: Int, table: UInt8 = 1) -> Bytes {
        [table, UInt8(number >> 16), UInt8((number >> 8) & 255), UInt8(number & 255)]
    }

    private func open(_ change: (inout RocksDBSettings) -> Void = { _ in }) throws -> RocksDBEngine
    {
        var settings = RocksDBSettings()
        // A large filter from few keys: 500 KB from 40,000. A partition covers whole data blocks, so those shrink.
        (settings.bloomBitsPerKey, settings.blockBytes) = (100, 2 << 10)
        change(&settings)
        return try RocksDBEngine.open(directory: directory.path, settings: settings)
    }

    /// Writes one table of the last level, as a group snapshot does.
    private func ingest(_ count: Int, table: UInt8 = 1, into engine: RocksDBEngine) throws {
        let replacement = try engine.makeReplacement(of: [
            KeySpan(lower: [table], upper: [table, 255])
        ])
        for number in 0..<count { try replacement.add(Self.key(number, table: table), [table]) }
        try replacement.install()
    }

    private func bytesRead() throws -> Int { try kernelCount("rchar:") }

    /// The kernel's count for this thread, which does not depend on RocksDB's own.
    private func kernelCount(_ name: Substring) throws -> Int {
        let file = try #require(FileHandle(forReadingAtPath: "/proc/thread-self/io"))
        let words = String(decoding: file.availableData, as: UTF8.self).split { $0.isWhitespace }
        let place = try #require(words.firstIndex(of: name))
        return try #require(Int(words[place + 1]))
    }

    private func bytesPerLookup(_ engine: RocksDBEngine) throws -> Int {
        let before = try bytesRead()
        for step in 0..<100 {
            #expect(try engine.value(for: Self.key(step * 7_919 % 40_000)) == [1])
        }
        return try (bytesRead() - before) / 100
    }

    private func rewriteAll(_ engine: RocksDBEngine) throws {
        for _ in 0..<10 {
            guard let table = try engine.unpartitionedTables().first else { return }
            try engine.rewrite(table)
        }
        Issue.record("unpartitioned tables remain")
    }

    @Test(arguments: [false, true])
    func aLookupReadsOnePartition(ofAnOldTable isOld: Bool) throws {
        let writer = try open { if isOld { $0.partitionBytes = nil } }
        try ingest(40_000, into: writer)
        try writer.compactRange(KeySpan(lower: [0], upper: [9]))
        try writer.close()
        let engine = try open { $0.cacheBytes = 400_000 }
        #expect(try engine.unpartitionedTables().count == (isOld ? 1 : 0))
        if isOld {
            #expect(try bytesPerLookup(engine) > 450_000)
            try rewriteAll(engine)
        }
        let bytes = try bytesPerLookup(engine)
        #expect(bytes < 30_000)
    }

    @Test func aLongScanReadsManyBlocksAtOnce() throws {
        let engine = try open { $0.blockBytes = 256 }
        try ingest(10_000, into: engine)
        for view in [try engine.makeReadOnceView(), try engine.makeReadView()] {
            let before = try kernelCount("syscr:")
            #expect(try view.entries().count == 10_000)
            let reads = try kernelCount("syscr:") - before
            #expect(reads < 50, "of about 500 blocks")
        }
    }

    @Test func rewritingKeepsEveryRowAndDeletion() throws {
        let old = try open { $0.partitionBytes = nil }
        try ingest(300, table: 1, into: old)
        try ingest(300, table: 2, into: old)
        try old.compactRange(KeySpan(lower: [0], upper: [9]))
        try ingest(0, table: 2, into: old)
        try old.put(Self.key(7), [7])
        try old.delete(Self.key(8))
        try old.put([5], [5])
        let expected = try old.makeReadView().entries()
        #expect(expected.count == 300)
        // Once it is reopened, an automatic compaction may replace them at any moment.
        #expect(try !old.unpartitionedTables().isEmpty)
        try old.close()

        let engine = try open()
        try rewriteAll(engine)
        #expect(try engine.makeReadView().entries() == expected)
        try engine.close()

        // A rollback opens the new tables with the old options.
        let rolledBack = try open { $0.partitionBytes = nil }
        #expect(try expected.allSatisfy { try rolledBack.value(for: $0.key) == $0.value })
    }

    @Test func damageToAnyPartitionIsFoundAndHidesNoRow() throws {
        func small(_ settings: inout RocksDBSettings) {
            (settings.blockBytes, settings.partitionBytes) = (64, 64)
            (settings.compression, settings.deepCompression) = (.none, .none)
            settings.bloomBitsPerKey = 10
        }
        let writer = try open(small)
        for table: UInt8 in 1...3 {
            try ingest(100, table: table, into: writer)
            try writer.compactRange(KeySpan(lower: [table], upper: [table, 255]))
        }
        let expected = try writer.makeReadView().entries()
        try #require(writer.tables.count == 3)
        let table = writer.tables.sorted { $0.number < $1.number }[1]
        try writer.close()

        let intact = try Data(contentsOf: URL(fileURLWithPath: table.path))
        let properties = try #require(intact.range(of: Data("rocksdb.".utf8))).lowerBound
        let file = try FileHandle(forUpdating: URL(fileURLWithPath: table.path))
        func write(_ byte: UInt8, at offset: Int) throws {
            try file.seek(toOffset: UInt64(offset))
            try file.write(contentsOf: [byte])
        }
        // Filters and indexes lie between the data blocks and the properties.
        for offset in stride(from: properties / 2, to: properties, by: 31) {
            let engine = try open(small)
            try write(intact[offset] ^ 1, at: offset)
            #expect(throws: StorageError.self, "offset \(offset)") { try engine.verify(table) }
            for view in [try engine.makeReadOnceView(), try engine.makeReadView()] {
                #expect((try? view.entries()) ?? expected == expected, "offset \(offset)")
            }
            let hidden = expected[100..<200].filter { entry in
                do { return try engine.value(for: entry.key) != entry.value } catch { return false }
            }
            #expect(hidden == [], "offset \(offset)")
            try write(intact[offset], at: offset)
            try engine.close()
        }
    }

    @Test func cacheHitsAndMissesAreCounted() throws {
        let writer = try open()
        try ingest(100, into: writer)
        try writer.compactRange(KeySpan(lower: [0], upper: [9]))
        try writer.close()
        let engine = try open()
        _ = try engine.value(for: Self.key(1))
        let cold = engine.statistics
        // Another key of the same block, because the lookup cache has the first.
        _ = try engine.value(for: Self.key(2))
        for (before, after) in zip(cold.cacheLookups, engine.statistics.cacheLookups) {
            #expect(before.misses > 0 && after.misses == before.misses, "\(before.kind)")
            #expect(after.hits > before.hits, "\(before.kind)")
        }
        #expect(cold.cacheFillBytes > 0 && cold.cacheUsedBytes < cold.cacheCapacityBytes)
    }

    @Test func theFilesOfALargeSnapshotDoNotSlowOtherWrites() throws {
        let engine = try open()
        // As many files as a group of 10 GiB has. Each hides a key of level 0, and so lands there.
        let tables = UInt8(1)...27
        let replacement = try engine.makeReplacement(
            of: tables.map { KeySpan(lower: [$0], upper: [$0, 255]) })
        for table in tables {
            try engine.put(Self.key(0, table: table), [0])
            for number in 0..<500 { try replacement.add(Self.key(number, table: table), [table]) }
        }
        try replacement.install()
        #expect(!engine.statistics.isWriteStalled)
    }

    @Test func writeStallsAreCounted() throws {
        let engine = try open { ($0.memtableBytes, $0.memtableCount) = (64 << 10, 2) }
        #expect(engine.statistics.writeStallMicroseconds == 0)
        // Each put fills a memtable, so one soon waits for a flush.
        let value = Bytes(repeating: 1, count: 256 << 10)
        for _ in 0..<2_000 where engine.statistics.writeStallMicroseconds == 0 {
            try engine.put([1], value)
        }
        #expect(engine.statistics.writeStallMicroseconds > 0)
    }
}
