import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// Replacements of many files, scaled down: a file of 4 KiB stands for one of 128 MiB.
@Suite struct LargeIngestionTests {
    private let directory: TemporaryDirectory
    private static let rows = 2_500

    init() throws { directory = try TemporaryDirectory() }

    private func open(memtableBytes: Int = 64 << 20) throws -> RocksDBEngine {
        var settings = RocksDBSettings()
        (settings.compression, settings.deepCompression) = (.none, .none)
        (settings.blockBytes, settings.replacementFileBytes) = (1 << 10, 4 << 10)
        (settings.memtableBytes, settings.backgroundJobs) = (memtableBytes, 17)
        return try RocksDBEngine.open(directory: directory.path + "/state", settings: settings)
    }

    private static func key(_ table: UInt8, _ number: Int) -> Bytes {
        [table, UInt8(number >> 8), UInt8(number & 255)]
    }

    /// With the default size, about 80 files.
    private static func stage(
        _ table: UInt8, rows: Int = rows, in engine: RocksDBEngine
    ) throws -> any Replacement {
        let replacement = try engine.makeReplacement(of: [
            KeySpan(lower: [table], upper: [table + 1])
        ])
        let value = Bytes(repeating: table, count: 1_000)
        for number in 0..<rows {
            let key = key(table, number)
            try replacement.add(key: key.span, value: value.span)
        }
        return replacement
    }

    @Test func newRangesLandInTheLastLevel() throws {
        let engine = try open()
        // Tables with keys on both sides: one in the last level, and enough in level 0 to start a compaction.
        for round in UInt8(0)..<5 {
            try engine.put([0], [round])
            try engine.put([9], [round])
            if round == 0 { try engine.compactRange(KeySpan(lower: [0], upper: [10])) }
            if round < 4 { try engine.flush() }
        }
        let before = try engine.makeReadView()
        try Self.stage(2, in: engine).install()
        // The compaction of level 0 may replace them at once.
        let log = try String(contentsOfFile: engine.directory + "/LOG", encoding: .utf8)
        #expect(log.components(separatedBy: "ingested in L6").count > 60)
        #expect(!log.contains("ingested in L0"))
        #expect(try before.entries().count == 2)
        #expect(try engine.makeReadView().entries().count == Self.rows + 2)
    }

    @Test func adjacentNewRangesAreNotCompactedAgain() throws {
        let engine = try open()
        try engine.put([9], [0])
        for table: UInt8 in [3, 1, 2] { try Self.stage(table, rows: 50, in: engine).install() }
        // Only the put is above the last level.
        #expect(engine.tablesByLevel.dropLast().reduce(0, +) <= 1)
        try engine.put([9], [9])
        // The end of a view starts the compaction of files with lower sequence numbers, unless those are 0.
        #expect(try engine.makeReadView().entries().count == 151)
        while engine.isCompacting { usleep(1_000) }
        let log = try String(contentsOfFile: engine.directory + "/LOG", encoding: .utf8)
        #expect(!log.contains("@6 files") && engine.stagedBytes == 0)
    }

    @Test func deletedRowsInASmallStoreCauseNoRewrite() throws {
        let engine = try open()
        for key: Bytes in [[0], Self.key(2, 0), [9]] { try engine.put(key, [0]) }
        var batch = WriteBatch()
        batch.deleteRange(from: [2], to: [3])
        try engine.commit(batch)
        try Self.stage(2, rows: 50, in: engine).install()
        let log = try String(contentsOfFile: engine.directory + "/LOG", encoding: .utf8)
        let files = log.split(separator: "\n").filter { $0.contains("ingested in") }
        let areFinal = files.allSatisfy { $0.contains("in L6") && $0.contains("global_seqno=0") }
        #expect(files.count > 3 && areFinal)
        #expect(try engine.makeReadView().entries().count == 52)
    }

    /// RocksDB 7.8 can drop ingested rows under a view with sequence number 0.
    @Test func anIngestionIntoAnEmptyStoreAdvancesItsSequenceForGood() throws {
        let engine = try open()
        try Self.stage(1, rows: 5, in: engine).install()
        try engine.close(flushing: false)
        try open().close()
        #expect(try open().sequence > 0)
    }

    /// Ranges are new, live, or deleted by key or by range when they are replaced.
    @Test(arguments: 1...6 as ClosedRange<UInt64>)
    func viewsNeverChange(seed: UInt64) throws {
        var generator = SeededGenerator(seed: seed)
        let engine = try open()
        var model: Set<Bytes> = []
        var views: [(view: any ReadView, keys: [Bytes])] = []
        for _ in 0..<40 {
            let table = UInt8.random(in: 0..<8, using: &generator)
            let count = Int.random(in: 1..<12, using: &generator)
            let old = model.filter { $0[0] == table }
            model.subtract(old)
            var batch = WriteBatch()
            switch Int.random(in: 0..<5, using: &generator) {
            case 0: batch.deleteRange(from: [table], to: [table + 1])
            case 1: for key in old { batch.delete(key) }
            default:
                try Self.stage(table, rows: count, in: engine).install()
                model.formUnion((0..<count).map { Self.key(table, $0) })
            }
            try engine.commit(batch)
            if count == 1 { try engine.compactRange(KeySpan(lower: [0], upper: [9])) }
            let sorted = model.sorted { $0.lexicographicallyPrecedes($1) }
            views.append((try engine.makeReadView(), sorted))
            if views.count > 6 { views.remove(at: count % 6) }
            for (view, keys) in views { try check(view, holds: keys, Self.key(table, 0)) }
        }
    }

    private func check(_ view: any ReadView, holds keys: [Bytes], _ key: Bytes) throws {
        let forwards = try view.entries().map(\.key)
        let below = try view.entries(upper: key + [0]).map(\.key)
        var backwards: [Bytes] = []
        let rows = try view.makeIterator(lower: key + [0], upper: nil)
        rows.seekBackwards(to: [9])
        while rows.isValid {
            backwards.insert(rows.key, at: 0)
            rows.previous()
        }
        let isFound = try view.value(for: key) != nil
        try #require(forwards == keys)
        try #require(below + backwards == keys)
        try #require(isFound == keys.contains(key))
    }

    @Test func filesOverOldRowsDoNotStallWrites() throws {
        let engine = try open()
        for number in 0..<Self.rows { try engine.put(Self.key(1, number) + [1], [0]) }
        try Self.stage(1, in: engine).install()
        try engine.put([9], [9])
        #expect(engine.statistics.writeStallMicroseconds == 0)
        let log = try String(contentsOfFile: engine.directory + "/LOG", encoding: .utf8)
        #expect(log.components(separatedBy: "ingested in L0").count > 60)
        #expect(!log.contains("Stopping writes") && !log.contains("Stalling writes"))
        try engine.close()
        let reopened = try open()
        #expect(!reopened.statistics.isWriteStalled)
        #expect(try reopened.makeReadView().entries().count == Self.rows + 1)
    }

    @Test func rowsWrittenAfterPreparingAreReplacedToo() throws {
        let engine = try open()
        let replacement = try Self.stage(1, rows: 50, in: engine)
        try replacement.prepare()
        #expect(try engine.makeReadView().entries().isEmpty)
        for key: Bytes in [[1], [1, 0, 7, 7], [1, 255]] { try engine.put(key, [0]) }
        try replacement.install()
        let keys = try engine.makeReadView().entries().map(\.key)
        #expect(keys == (0..<50).map { Self.key(1, $0) })
    }

    @Test(arguments: [[0], [1, 0, 49], [2]] as [Bytes])
    func aMisplacedKeyFailsTheWholeReplacement(_ key: Bytes) throws {
        let engine = try open()
        let replacement = try Self.stage(1, rows: 50, in: engine)
        #expect(throws: StorageError.self) { try replacement.add(key, []) }
        #expect(throws: StorageError.self) { try replacement.install() }
        #expect(try engine.makeReadView().entries().isEmpty)
    }

    /// Each writer's batch adds a row and updates its count, beside ingestions and parallel compactions.
    @Test func concurrentCommitsLeaveAPrefixOfEachWriter() throws {
        let engine = try open(memtableBytes: 64 << 10)
        let done = DispatchGroup()
        for table in UInt8(0)..<8 {
            done.enter()
            Thread.detachNewThread {
                defer { done.leave() }
                for number in 0..<300 {
                    var batch = WriteBatch()
                    batch.put(Self.key(2 * table, number), Bytes(repeating: table, count: 500))
                    batch.put([99, table], Self.key(2 * table, number))
                    // A failure shows as missing rows below.
                    try? engine.commit(batch)
                    guard number % 100 == 50 else { continue }
                    try? Self.stage(2 * table + 1, rows: number / 5, in: engine).install()
                }
            }
        }
        done.wait()
        #expect(try engine.makeReadView().entries().count == 8 * 351)
        try engine.close(flushing: false)
        let view = try open().makeReadView()
        for table in UInt8(0)..<8 {
            let keys = try view.entries(lower: [2 * table], upper: [2 * table + 1]).map(\.key)
            let prefix = keys.indices.map { Self.key(2 * table, $0) }
            #expect(keys.count > 250 && keys == prefix)
            #expect(try view.value(for: [99, table]) == keys.last)
        }
    }
}
