import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Synchronization
import Testing

/// The allowed backlog is 32 MiB. The stall counter adds up computed delays, so nothing here is timed.
@Suite struct WritePacingTests {
    /// Holds a compaction when it asks for its first file's key.
    private final class Gate: FileKeys {
        let isOpen = Atomic(false)

        func makeFileKey() -> (label: Bytes, key: Bytes)? {
            let thread = try? FileHandle(forReadingAtPath: "/proc/thread-self/comm")?.readToEnd()
            while thread?.starts(with: "rocksdb:low".utf8) == true, !isOpen.load(ordering: .relaxed)
            {
                Thread.sleep(forTimeInterval: 0.01)
            }
            return (Bytes(repeating: 1, count: 28), Bytes(0..<32))
        }
        func fileKey(labelled label: Bytes) -> Bytes? { Bytes(0..<32) }
        func isCurrent(label: Bytes) -> Bool { true }
    }

    private let directory: TemporaryDirectory
    private let gate = Gate()
    private let engine: RocksDBEngine
    private let value = Bytes(repeating: 7, count: 512 << 10)

    init() throws {
        directory = try TemporaryDirectory()
        var settings = RocksDBSettings()
        // All engines share one thread pool, which this enlarges for the other tests.
        settings.backgroundJobs = 17
        try RocksDBEngine.open(directory: directory.path + "/other", settings: settings).close()
        settings.backgroundJobs = 2
        (settings.compression, settings.deepCompression) = (.none, .none)
        (settings.memtableBytes, settings.level0CompactionTrigger) = (1 << 20, 1_000)
        engine = try RocksDBEngine.open(
            directory: directory.path + "/state", settings: settings, keys: gate)
    }

    /// - Returns: the delay in microseconds.
    private func write(mebibytes: Int) throws -> UInt64 {
        let before = engine.statistics.writeStallMicroseconds
        for _ in 0..<2 * mebibytes {
            // Files of one key do not overlap, and would move to the last level without a merge.
            try engine.put([1, 0], [])
            try engine.put([1, 1], value)
            try engine.flush()
        }
        return engine.statistics.writeStallMicroseconds - before
    }

    @Test func writesSlowDownWithTheBacklogAndRecover() throws {
        defer { gate.isOpen.store(true, ordering: .relaxed) }
        #expect(try write(mebibytes: 30) == 0)
        let (early, late) = (try write(mebibytes: 8), try write(mebibytes: 8))
        #expect(early > 0 && late > 4 * early && late > 250_000, "\(early), \(late)")
        gate.isOpen.store(true, ordering: .relaxed)
        try engine.compactRange(KeySpan(lower: [0], upper: [9]))
        // The backlog is measured again within 2 MiB.
        _ = try write(mebibytes: 2)
        #expect(try write(mebibytes: 2) == 0)
    }

    /// The files of level 0 that start a compaction, slow writes and stop them.
    private func level0Limits() throws -> [Int?] {
        let state = directory.path + "/state/"
        let names = try FileManager.default.contentsOfDirectory(atPath: state)
        let newest = try #require(names.filter { $0.hasPrefix("OPTIONS-") }.max())
        let lines = try String(contentsOfFile: state + newest, encoding: .utf8)
            .split(whereSeparator: \.isWhitespace)
        return ["file_num_compaction", "slowdown_writes", "stop_writes"].map { name in
            let key = "level0_\(name)_trigger="
            return lines.first { $0.hasPrefix(key) }.flatMap { Int($0.dropFirst(key.count)) }
        }
    }

    @Test func level0IsCompactedLaterOnlyDuringABacklog() throws {
        defer { gate.isOpen.store(true, ordering: .relaxed) }
        _ = try write(mebibytes: 30)
        #expect(try level0Limits() == [1_000, 1_032, 1_048])
        _ = try write(mebibytes: 6)
        #expect(try level0Limits() == [1_012, 1_044, 1_060])
        gate.isOpen.store(true, ordering: .relaxed)
        try engine.compactRange(KeySpan(lower: [0], upper: [9]))
        _ = try write(mebibytes: 3)
        #expect(try level0Limits() == [1_000, 1_032, 1_048])
    }

    @Test func ingestedFilesHardlySlowWrites() throws {
        defer { gate.isOpen.store(true, ordering: .relaxed) }
        _ = try write(mebibytes: 1)
        let replacement = try engine.makeReplacement(of: [KeySpan(lower: [1], upper: [2])])
        for number in UInt8(0)..<128 { try replacement.add([1, number], value) }
        try replacement.install()
        // The same backlog from writes would cost a second for each MiB.
        #expect((1..<200_000).contains(try write(mebibytes: 4)))
    }
}
