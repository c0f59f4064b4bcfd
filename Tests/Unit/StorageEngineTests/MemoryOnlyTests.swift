import Foundation
import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// An attempt that is completed has the result of an ordinary read. One that is given up reports no damage.
@Suite struct MemoryOnlyTests {
    private static let entries: [Entry] = (0..<240).map {
        Entry(key: [1, UInt8($0)], value: Bytes(repeating: UInt8($0), count: 200))
    }

    /// Returns nil if the attempt was given up.
    private func attempt<Value>(
        operations: Int = 300, bytes: Int = 64 << 10, _ read: () throws -> Value
    ) throws -> Value? {
        var result: Result<Value, any Error>?
        if MemoryOnlyReads.attempt(
            operations: operations, bytes: bytes, { result = Result { try read() } })
        {
            return try result?.get()
        }
        if case .failure(let error)? = result, case .corruption? = error as? StorageError {
            Issue.record("a miss was reported as \(error)")
        }
        return nil
    }

    /// RocksDB 7.8's own `kBlockCacheTier` can lose a miss at a table boundary, and at a table that is not open.
    @Test(arguments: [nil, 20] as [Int?])
    func aPartlyCachedStoreGivesWholeResultsOrNone(openFilesMax: Int?) throws {
        let directory = try TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        var settings = RocksDBSettings.small
        settings.level0CompactionTrigger = 1
        settings.openFilesMax = openFilesMax
        let filled = try RocksDBEngine.open(directory: directory.path, settings: settings)
        for (number, entry) in Self.entries.enumerated() {
            try filled.put(entry.key, entry.value)
            guard number % 12 == 11 else { continue }
            try filled.flush()
            let end: ContinuousClock.Instant = .now + .seconds(30)
            while filled.isCompacting, ContinuousClock.now < end { usleep(1_000) }
        }
        try filled.close()

        let engine = try RocksDBEngine.open(directory: directory.path, settings: settings)
        let view: any ReadView = try engine.makeReadView()
        var generator = SeededGenerator(seed: 25)
        var (completed, givenUp) = (0, 0)
        for _ in 0..<400 {
            let first = Int.random(in: 0..<220, using: &generator)
            let end: Int = first + Int.random(in: 1..<20, using: &generator)
            let (lower, upper) = (Self.entries[first].key, Self.entries[end].key)
            let expected = Array(Self.entries[first..<end])
            if let value: Bytes? = try attempt({ try view.value(for: lower) }) {
                #expect(value == expected[0].value)
            }
            // The budget has room for one read from the page cache at most.
            func scan() throws -> [Entry] { try view.entries(lower: lower, upper: upper) }
            if let found: [Entry] = try attempt(operations: 30, scan) {
                #expect(found == expected)
                completed += 1
            } else {
                givenUp += 1
                // This also warms the cache for later attempts.
                if givenUp % 3 == 0 {
                    #expect(try view.entries(lower: lower, upper: upper) == expected)
                }
            }
        }
        #expect(completed > 0 && givenUp > 0)
        try engine.close()
    }

    /// Within an attempt, a view gives an iterator that has been dropped to the next scan, with new bounds.
    @Test func reusedIteratorsSeeWhatNewOnesSee() throws {
        let subject = try EngineUnderTest(.rocksDB)
        defer { withExtendedLifetime(subject) {} }
        var generator = SeededGenerator(seed: 102)
        for round in 0..<3 {
            var batch = WriteBatch()
            batch.deleteRange(from: [1, UInt8(50 * round)], to: [1, UInt8(50 * round + 30)])
            for entry in Self.entries where Bool.random(using: &generator) {
                batch.put(entry.key, [UInt8(round)] + entry.value.prefix(40))
            }
            try subject.engine.commit(batch)
            if round < 2 { try subject.engine.flush() }
        }
        let view: any ReadView = try subject.engine.makeReadView()
        func walk(_ first: UInt8, _ count: UInt8) throws -> [Entry] {
            let iterator = try view.makeIterator(lower: [1, first], upper: [1, first + count])
            #expect(!iterator.isValid)
            let isForwards: Bool = count % 2 == 0
            if isForwards { iterator.seek(to: []) } else { iterator.seekBackwards(to: [2]) }
            var found: [Entry] = []
            while iterator.isValid, found.count < 12 {
                found.append(Entry(key: iterator.key, value: iterator.value))
                if isForwards { iterator.next() } else { iterator.previous() }
            }
            try iterator.checkStatus()
            return found
        }
        let scans: [(first: UInt8, count: UInt8)] = (0..<100).map { _ in
            (
                UInt8.random(in: 0..<220, using: &generator),
                UInt8.random(in: 0..<30, using: &generator)
            )
        }
        func walkAll() throws -> [[Entry]] { try scans.map { try walk($0.first, $0.count) } }
        let expected: [[Entry]] = try walkAll()
        let found: [[Entry]]? = try attempt(operations: 100_000, bytes: 1 << 20, walkAll)
        #expect(found == expected)
    }

    @Test func theBudgetCountsOperationsBytesAndSkippedRows() throws {
        let directory = try TemporaryDirectory()
        defer { withExtendedLifetime(directory) {} }
        let engine = try RocksDBEngine.open(directory: directory.path)
        var batch = WriteBatch()
        for entry in Self.entries.prefix(10) { batch.put(entry.key, entry.value) }
        for number in 0..<2_000 { batch.delete([2, UInt8(number / 256), UInt8(number % 256)]) }
        try engine.commit(batch)
        let view: any ReadView = try engine.makeReadView()
        func count() throws -> Int { try view.entries(upper: [2]).count }
        func size() throws -> Int { try view.value(for: [1, 0])?.count ?? 0 }

        // The iterator, its seek and ten steps.
        #expect(try attempt(operations: 12, count) == 10)
        #expect(try attempt(operations: 11, count) == nil)
        #expect(try attempt(bytes: 2_020, count) == 10)
        #expect(try attempt(bytes: 2_019, count) == nil)
        #expect(try attempt(bytes: 200, size) == 200)
        #expect(try attempt(bytes: 199, size) == nil)
        let deleted: [Entry]? = try attempt { try view.entries(lower: [2]) }
        #expect(deleted == nil)
        // A body that hides the failure cannot complete the attempt.
        let hidden: Int? = try attempt(operations: 0) { (try? size()) ?? 0 }
        #expect(hidden == nil)
        #expect(try view.entries().count == 10)
        try engine.close()
    }
}
