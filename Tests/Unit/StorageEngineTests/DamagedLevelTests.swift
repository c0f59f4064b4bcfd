import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// Scans over a level of several tables, one of them damaged. RocksDB 7.8.3 alone skips the rest of the level and
/// reports success.
@Suite struct DamagedLevelTests {
    enum Damage: CaseIterable {
        case firstBlock, middleBlock, lastBlock, truncated, unreadable
        /// These affect only a table that is opened on demand.
        case footer, missing

        var isInputOutput: Bool { self == .unreadable || self == .missing }
    }

    /// Six tables of 40 keys each in the last level.
    private final class Level {
        static let keys = (0..<240).map { [1, UInt8($0)] as Bytes }
        static let entries = keys.map { Entry(key: $0, value: Bytes(repeating: $0[1], count: 200)) }

        private let directory: TemporaryDirectory
        private var settings = RocksDBSettings.small
        private(set) var engine: RocksDBEngine
        let table: String

        init(opensOnDemand: Bool = false) throws {
            directory = try TemporaryDirectory()
            settings.compression = .none
            settings.deepCompression = .none
            settings.level0CompactionTrigger = 1
            settings.openFilesMax = opensOnDemand ? 20 : nil
            let engine = try RocksDBEngine.open(directory: directory.path, settings: settings)
            self.engine = engine
            for (number, entry) in Self.entries.enumerated() {
                try engine.put(entry.key, entry.value)
                guard number % 40 == 39 else { continue }
                try engine.flush()
                let end = ContinuousClock.now + .seconds(30)
                while engine.isCompacting, ContinuousClock.now < end { usleep(1_000) }
            }
            let tables = engine.tables.sorted { $0.number < $1.number }
            try #require(tables.count == 6)
            table = tables[3].path
            try reopen()
        }

        /// Also empties the block cache.
        func reopen() throws {
            try engine.close(flushing: false)
            engine = try RocksDBEngine.open(directory: directory.path, settings: settings)
        }

        func apply(_ damage: Damage) throws {
            switch damage {
            case .firstBlock: try flipBit(inValueOf: 120)
            case .middleBlock: try flipBit(inValueOf: 140)
            case .lastBlock: try flipBit(inValueOf: 159)
            case .footer: try flipBit { $0.count - 1 }
            case .truncated: try #require(truncate(table, 100) == 0)
            case .missing: try #require(unlink(table) == 0)
            case .unreadable: try failReads()
            }
        }

        private func flipBit(inValueOf number: Int) throws {
            try flipBit {
                try #require($0.range(of: Data(Self.entries[number].value))).lowerBound + 9
            }
        }

        /// In place: the engine has the file open.
        func flipBit(at offset: (Data) throws -> Int) throws {
            let data = try Data(contentsOf: URL(fileURLWithPath: table))
            let place = try offset(data)
            let file = try FileHandle(forUpdating: URL(fileURLWithPath: table))
            try file.seek(toOffset: UInt64(place))
            try file.write(contentsOf: [data[place] ^ 1])
            try file.close()
        }

        /// Points the engine's descriptor of the table at a directory, so that `pread` fails.
        private func failReads() throws {
            let files = FileManager.default
            let name = try files.contentsOfDirectory(atPath: "/proc/self/fd").first {
                (try? files.destinationOfSymbolicLink(atPath: "/proc/self/fd/" + $0)) == table
            }
            let descriptor = try #require(name.flatMap { Int32($0) })
            let replacement = open(directory.path, O_RDONLY | O_CLOEXEC)
            defer { close(replacement) }
            try #require(dup2(replacement, descriptor) == descriptor)
        }
    }

    private func scan(
        _ view: any ReadView, from start: Bytes, forwards: Bool
    ) throws -> (entries: [Entry], error: StorageError?) {
        let iterator = try view.makeIterator(lower: [], upper: nil)
        var entries: [Entry] = []
        if forwards { iterator.seek(to: start) } else { iterator.seekBackwards(to: start) }
        while iterator.isValid {
            entries.append(Entry(key: iterator.key, value: iterator.value))
            if forwards { iterator.next() } else { iterator.previous() }
        }
        do { try iterator.checkStatus() } catch { return (entries, error) }
        return (entries, nil)
    }

    @Test(arguments: Damage.allCases, [true, false])
    func aScanAcrossTheDamageFails(_ damage: Damage, forwards: Bool) throws {
        let level = try Level(opensOnDemand: damage == .footer || damage == .missing)
        try level.apply(damage)
        let expected = forwards ? Level.entries : Level.entries.reversed()
        for view in [try level.engine.makeReadOnceView(), try level.engine.makeReadView()] {
            let (entries, error) = try scan(view, from: forwards ? [] : [2], forwards: forwards)
            #expect(expected.starts(with: entries))
            switch error {
            case .inputOutput: #expect(damage.isInputOutput)
            case .corruption: #expect(!damage.isInputOutput)
            default: Issue.record("\(entries.count) keys, then \(String(describing: error))")
            }
            #expect(error?.description.contains(level.table.dropLast(4)) == true)
            // The other tables are still served.
            #expect(try view.entries(upper: Level.keys[100]).count == 100)
            #expect(try view.entries(lower: Level.keys[170]).count == 70)
        }
    }

    /// Seeks between two tables and past range tombstones take other paths through RocksDB's merging iterator.
    @Test(arguments: [Damage.firstBlock, .middleBlock, .lastBlock], [true, false])
    func everyScanIsCompleteOrFails(_ damage: Damage, forwards: Bool) throws {
        for deleted in [0..<0, 100..<120, 110..<125, 135..<145, 150..<170, 160..<165, 90..<200] {
            let level = try Level()
            try level.apply(damage)
            var batch = WriteBatch()
            batch.deleteRange(
                from: Level.keys[deleted.lowerBound], to: Level.keys[deleted.upperBound])
            batch.put([2], [2])
            try level.engine.commit(batch)
            var live = Level.entries + [Entry(key: [2], value: [2])]
            live.removeSubrange(deleted)
            let view = try level.engine.makeReadView()
            for number in [0, 100, 119, 120, 137, 159, 160, 165, 239] {
                for start in [Level.keys[number], Level.keys[number] + [0]] {
                    let expected: [Entry] =
                        forwards
                        ? live.filter { !$0.key.lexicographicallyPrecedes(start) }
                        : live.filter { !start.lexicographicallyPrecedes($0.key) }.reversed()
                    let (entries, error) = try scan(view, from: start, forwards: forwards)
                    let isRight =
                        error == nil ? expected == entries : expected.starts(with: entries)
                    #expect(isRight, "from \(start) without \(deleted): \(entries.count) keys")
                }
            }
        }
    }

    @Test func aCompactionFailsAndDropsNothing() throws {
        let level = try Level()
        try level.flipBit { _ in 500 }
        for entry in [Level.entries[0], Level.entries[239]] {
            try level.engine.put(entry.key, entry.value)
        }
        // The compaction that this starts may fail before the flush returns.
        try? level.engine.flush()
        var failure: (any Error)?
        for _ in 0..<30_000 where failure == nil {
            do { try level.engine.put(Level.keys[0], Level.entries[0].value) } catch {
                failure = error
            }
            usleep(1_000)
        }
        guard case .corruption? = failure as? StorageError else {
            Issue.record("writes after the compaction gave \(String(describing: failure))")
            return
        }
        try level.flipBit { _ in 500 }
        try level.reopen()
        #expect(try level.engine.makeReadView().entries() == Level.entries)
    }
}
