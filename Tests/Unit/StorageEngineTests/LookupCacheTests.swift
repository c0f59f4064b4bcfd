import Primitives
import RocksDBEngine
import StorageEngine
import Testing

/// The shim repeats recent lookups, for every view that has the same value.
@Suite struct LookupCacheTests {
    private let directory: TemporaryDirectory
    private let engine: RocksDBEngine

    init() throws {
        directory = try TemporaryDirectory()
        engine = try RocksDBEngine.open(directory: directory.path)
    }

    @Test func aLookupReachesRocksDBAgainOnlyAfterAWriteOfItsKey() throws {
        func lookups(_ expected: Bytes?) throws -> UInt64 {
            let before: UInt64 = engine.statistics.lookups
            #expect(try engine.value(for: [1]) == expected)
            return engine.statistics.lookups - before
        }
        #expect(try lookups(nil) == 1)
        try engine.put([2], [2])
        #expect(try lookups(nil) == 0)
        try engine.put([1], [])
        #expect(try lookups([]) == 1)
        try engine.flush()
        #expect(try lookups([]) == 0)
        let statistics: RocksDBEngine.Statistics = engine.statistics
        #expect(statistics.writtenRows == 2 && statistics.writtenBytes > 0)
        #expect(statistics.flushedBytes > 0)
    }

    @Test func oldAndNewViewsEachGetTheirOwnValues() throws {
        var generator = SeededGenerator(seed: 102)
        var model: [UInt8: Bytes] = [:]
        var views: [(view: any ReadView, model: [UInt8: Bytes])] = []
        for step in UInt8(0)..<200 {
            let key = UInt8.random(in: 1..<5, using: &generator)
            if step % 50 == 49 {
                let replacement = try engine.makeReplacement(of: [KeySpan(lower: [1], upper: [9])])
                try replacement.add([key], [step])
                try replacement.install()
                model = [key: [step]]
            } else if step % 7 == 6 {
                var batch = WriteBatch()
                batch.deleteRange(from: [key], to: [key + 2])
                try engine.commit(batch)
                model[key] = nil
                model[key + 1] = nil
            } else if step % 5 == 4 {
                try engine.delete([key])
                model[key] = nil
            } else {
                try engine.put([key], [step])
                model[key] = [step]
            }
            views.append((try engine.makeReadView(), model))
            if views.count > 4 { views.removeFirst() }
            for (view, expected) in views.shuffled(using: &generator) {
                for wanted in UInt8(1)..<5 {
                    #expect(try view.value(for: [wanted]) == expected[wanted], "step \(step)")
                }
            }
        }
    }
}
