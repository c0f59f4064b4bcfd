import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// Memtables of the size that a node has, so that thousands of rows stand in one. The shim's own
/// representation keeps them; small ones are tried by `RandomModelTests`.
@Suite struct MemtableTests {
    private let directory: TemporaryDirectory
    private let engine: RocksDBEngine

    init() throws {
        directory = try TemporaryDirectory()
        engine = try RocksDBEngine.open(directory: directory.path)
    }

    enum Order: CaseIterable {
        case ascending, descending, scattered
        /// Each batch has rows for three places far apart, as those of the record store.
        case inThreeTables

        func key(_ number: UInt64) -> Bytes {
            switch self {
            case .ascending: bigEndian(number)
            case .descending: bigEndian(~number)
            case .scattered: bigEndian(scatter(number))
            case .inThreeTables: tableKey(number)
            }
        }
    }

    @Test(arguments: Order.allCases)
    func rowsOfAnyOrderAreWalkedBothWays(_ order: Order) throws {
        var model: [Bytes: Bytes] = [:]
        for start in stride(from: UInt64(0), to: 9_000, by: 60) {
            var batch = WriteBatch()
            for number in start..<start + 60 {
                // Some are so long that their length takes two bytes.
                let key = order.key(number) + Bytes(repeating: 7, count: number % 50 == 0 ? 150 : 0)
                batch.put(key, [0])
                batch.put(key, bigEndian(number))
                model[key] = bigEndian(number)
                guard number % 7 == 0 else { continue }
                batch.delete(order.key(number / 2))
                model[order.key(number / 2)] = nil
            }
            try engine.commit(batch)
        }
        let expected = model.map { Entry(key: $0.key, value: $0.value) }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
        let view = try engine.makeReadView()
        #expect(try view.entries() == expected)

        let iterator = try view.makeIterator(lower: [], upper: nil)
        iterator.seekBackwards(to: Bytes(repeating: 0xFF, count: 9))
        var backwards: [Entry] = []
        while iterator.isValid {
            backwards.append(Entry(key: iterator.key, value: iterator.value))
            iterator.previous()
        }
        try iterator.checkStatus()
        #expect(backwards.reversed() == expected)
    }

    /// Some rows that follow each other, then others elsewhere: as batches of the record store have them.
    @Test func runsOfRowsStandInOrder() throws {
        var expected: [Entry] = []
        for run in UInt64(0)..<700 {
            var batch = WriteBatch()
            for number in UInt8(0)..<12 {
                let key = bigEndian(scatter(run)) + [number]
                batch.put(key, [number])
                expected.append(Entry(key: key, value: [number]))
            }
            try engine.commit(batch)
        }
        expected.sort { $0.key.lexicographicallyPrecedes($1.key) }
        let view = try engine.makeReadView()
        #expect(try view.entries() == expected)
        for entry in expected { #expect(try view.value(for: entry.key) == entry.value) }
    }

    /// Postings share long prefixes, and some keys are prefixes of others, so eight bytes do not tell them apart.
    @Test func keysWithLongCommonPrefixesStandInOrder() throws {
        var generator = SeededGenerator(seed: 102)
        var model: [Bytes: Bytes] = [:]
        let letters: Bytes = [0, 1, 0x80, 0xFF]
        for round in UInt8(0)..<40 {
            var batch = WriteBatch()
            for _ in 0..<50 {
                var key = Bytes(repeating: 0, count: 9 * Int.random(in: 1...3, using: &generator))
                for _ in 0..<Int.random(in: 0..<6, using: &generator) {
                    key.append(letters[Int.random(in: 0..<4, using: &generator)])
                }
                batch.put(key, [round])
                model[key] = [round]
            }
            try engine.commit(batch)
        }
        let expected = model.map { Entry(key: $0.key, value: $0.value) }
            .sorted { $0.key.lexicographicallyPrecedes($1.key) }
        let view = try engine.makeReadView()
        #expect(try view.entries() == expected)
        for entry in expected { #expect(try view.value(for: entry.key) == entry.value) }
    }

    /// A row that every batch writes, as `applied`: its versions fill nodes of their own.
    @Test func aViewFindsItsVersionAmongThousands() throws {
        var views: [(number: UInt64, view: any ReadView)] = []
        for number in UInt64(1)...6_000 {
            var batch = WriteBatch()
            batch.put([5], bigEndian(number))
            if number % 3 == 0 { batch.put([UInt8(number % 11)] + bigEndian(number), []) }
            try engine.commit(batch)
            if number % 500 == 0 { views.append((number, try engine.makeReadView())) }
        }
        func check() throws {
            for (number, view) in views {
                #expect(try view.value(for: [5]) == bigEndian(number))
                let iterator = try view.makeIterator(lower: [], upper: nil)
                iterator.seek(to: [5])
                #expect(iterator.isValid && iterator.value == bigEndian(number))
                iterator.next()
                iterator.previous()
                #expect(iterator.isValid && iterator.value == bigEndian(number))
                iterator.seekBackwards(to: [5])
                #expect(iterator.isValid && iterator.value == bigEndian(number))
                #expect(try view.entries().count == 1 + Int(number / 3))
            }
        }
        try check()
        try engine.flush()
        try check()
    }

    /// Whoever sees the number of a batch finds all rows up to it, from either side, and none behind it.
    @Test func readersFindEachCommittedRowWhileOthersAreWritten() async throws {
        let engine = self.engine
        let last: UInt64 = 30_000
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                for start in stride(from: UInt64(1), to: last, by: 20) {
                    var batch = WriteBatch()
                    for number in start..<start + 20 {
                        batch.put(tableKey(number), bigEndian(number))
                    }
                    batch.put([0], bigEndian(start + 19))
                    try engine.commit(batch)
                    if start % 10_000 == 1 { try engine.flush() }
                }
            }
            for seed in UInt64(1)...2 {
                group.addTask {
                    var generator = SeededGenerator(seed: seed)
                    var newest: UInt64 = 0
                    while newest < last {
                        await Task.yield()
                        let view = try engine.makeReadView()
                        newest = try view.value(for: [0]).map(fromBigEndian) ?? 0
                        guard newest > 0 else { continue }
                        let iterator = try view.makeIterator(lower: [1], upper: nil)
                        for _ in 0..<20 {
                            // Where rows have just been put, something is most likely to be amiss.
                            let oldest = Bool.random(using: &generator) ? 1 : newest - 19
                            let number = UInt64.random(in: oldest...newest, using: &generator)
                            let key = tableKey(number)
                            try #require(try view.value(for: key) == bigEndian(number))
                            // It has newer versions by now.
                            try #require(try view.value(for: [0]) == bigEndian(newest))
                            iterator.seekBackwards(to: key)
                            try #require(iterator.isValid && iterator.key == key)
                            iterator.seek(to: key)
                            var walked: [Bytes] = []
                            while iterator.isValid, walked.count < 10 {
                                try #require(fromBigEndian(iterator.value) <= newest)
                                walked.append(iterator.key)
                                iterator.next()
                            }
                            try #require(walked.first == key)
                            iterator.seekBackwards(to: walked[walked.count - 1])
                            for key in walked.reversed() {
                                try #require(iterator.isValid && iterator.key == key)
                                iterator.previous()
                            }
                        }
                    }
                }
            }
            try await group.waitForAll()
        }
        #expect(try engine.makeReadView().entries().count == 1 + Int(last))
    }
}

private func bigEndian(_ number: UInt64) -> Bytes {
    var writer = ByteWriter()
    writer.writeBigEndian(number)
    return writer.bytes
}

private func fromBigEndian(_ bytes: Bytes) -> UInt64 {
    bytes.reduce(0) { $0 << 8 | UInt64($1) }
}

/// Each number becomes another one.
private func scatter(_ number: UInt64) -> UInt64 { number &* 0x9E37_79B9_7F4A_7C15 }

/// Scattered rows in two tables, rising ones in the third.
private func tableKey(_ number: UInt64) -> Bytes {
    let table = UInt8(1 + number % 3)
    return [table] + bigEndian(table == 3 ? number : scatter(number))
}
