import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization
import Testing

/// Rows that a scan omits without an error must fail a backup.
@Suite struct ExportAuditTests {
    private static let keys = (10..<40).map { "k\($0)" }

    /// Every key is written, the first ten once more after the floor, and one of those is deleted.
    private static func shard(isCompacted: Bool) throws -> Shard {
        var counting = KeyCountLimits()
        counting.keysWalked = 1
        counting.keysPerPart = 4
        let shard = try Shard(counting: counting)
        for key in keys { try shard.run(put(key, "old")) }
        if isCompacted {
            try shard.run(.compact(through: Revision(31)))
            try shard.removeAll()
        }
        for key in keys.prefix(10) { try shard.run(put(key, "new")) }
        try shard.run(delete(keys[3]))
        return shard
    }

    private static func lose(_ row: Bytes, in shard: Shard) throws {
        var batch = WriteBatch()
        batch.delete(row)
        try shard.engine.commit(batch)
    }

    /// The rows of a recovery point and of an etcd snapshot; nil where the export reports an inconsistency.
    private static func exportedRows(_ shard: Shard) throws -> [Int?] {
        let reader = try shard.store.makeReader()
        return [
            try unlessInconsistent {
                var export = try reader.exportRows()
                while try !export.nextRows(maxBytes: 100).isEmpty {}
                return Int(export.count)
            },
            try unlessInconsistent {
                var order = try reader.versionsInOrder { _ in 1 }
                var count = 0
                while true {
                    switch try order.next() {
                    case .version: count += 1
                    case .searching: break
                    case .end: return count
                    }
                }
            },
        ]
    }

    private static func unlessInconsistent(_ body: () throws -> Int) throws -> Int? {
        do { return try body() } catch RecordStoreError.inconsistent { return nil }
    }

    @Test(arguments: [false, true])
    func aCompleteExportPasses(isCompacted: Bool) throws {
        #expect(try Self.exportedRows(Self.shard(isCompacted: isCompacted)) == [41, 41])
    }

    @Test(arguments: [Table.current, .history], [false, true])
    func anyMissingRowFailsTheExport(_ table: Table, isCompacted: Bool) throws {
        let rows = try Self.shard(isCompacted: isCompacted).rows(table)
        #expect(rows.count == (table == .current ? 29 : 12))
        for row in rows {
            let shard = try Self.shard(isCompacted: isCompacted)
            // From the first count on, apply maintains the number of keys.
            let all = KeyRange(lower: [], end: .unbounded)
            #expect(try shard.range(RangeRequest(range: all, countOnly: true)).count == 29)
            try Self.lose(row, in: shard)
            #expect(try Self.exportedRows(shard) == [nil, nil], "without \(row)")
        }
    }

    /// Nothing has counted the keys, and `revisions` no longer lists them.
    @Test func aForwardScanThatEndsEarlyFailsTheExport() throws {
        let shard = try Self.shard(isCompacted: true)
        let engine = ShortScanEngine(shard.engine, endingAt: try shard.rows(.current)[20])
        let store = try RecordStore(
            engine: engine, group: KeyspaceID.default.group, keyspace: .default)
        var export = try store.makeReader().exportRows()
        let count = try Self.unlessInconsistent {
            while try !export.nextRows(maxBytes: 100).isEmpty {}
            return Int(export.count)
        }
        #expect(count == nil)
        #expect(!export.isAtEnd)
    }

    @Test func piecesShareIteratorsAndCopiesOfAnExportDoNot() throws {
        let engine = ShortScanEngine(try Self.shard(isCompacted: false).engine, endingAt: [])
        let store = try RecordStore(
            engine: engine, group: KeyspaceID.default.group, keyspace: .default)
        var whole = try store.makeReader().exportRows()
        var (one, other) = (whole, whole)
        let expected = try whole.nextRows(maxBytes: 1 << 20)
        let before = engine.iterators.load(ordering: .relaxed)
        var rows = Bytes()
        while !one.isAtEnd { rows += try one.nextRows(maxBytes: 1) }
        let made = engine.iterators.load(ordering: .relaxed) - before
        #expect(rows == expected)
        // Three tables, each with a new iterator once in the 41 pieces.
        #expect((6...7).contains(made))
        rows = []
        while !other.isAtEnd {
            var copy = other
            let piece = try other.nextRows(maxBytes: 100)
            let again = try copy.nextRows(maxBytes: 100)
            #expect(piece == again)
            rows += piece
        }
        #expect(rows == expected)
    }

    /// A digest at an old revision skips rows without returning any.
    @Test func anAbandonedExportStopsWhileItSkipsRows() throws {
        var reader = try Self.shard(isCompacted: false).store.makeReader()
        let polls = Atomic(0)
        reader.isAwaited = { polls.add(1, ordering: .relaxed).newValue <= 3 }
        var export = try reader.exportRows(through: Revision(1))
        #expect(try export.nextRows(maxBytes: 100).isEmpty)
        #expect(!export.isAtEnd)
        let count = polls.load(ordering: .relaxed)
        #expect(count == 4)
    }

    @Test func anAbandonedHistoryStops() throws {
        let shard = try Shard()
        for _ in 0..<20 { try shard.run(put("k", "v")) }
        var reader = try shard.store.makeReader()
        #expect(try reader.history(of: bytes("k"), limit: 100).count == 20)
        reader.isAwaited = { false }
        #expect(try reader.history(of: bytes("k"), limit: 100).count == 1)
    }
}

/// Fault model: an iterator that starts below `end` and moves forward stops there without an error.
private final class ShortScanEngine: StorageEngine {
    private let engine: MemoryEngine
    private let end: Bytes
    let iterators = Atomic<Int>(0)

    init(_ engine: MemoryEngine, endingAt end: Bytes) {
        self.engine = engine
        self.end = end
    }

    func makeReadView() throws(StorageError) -> any ReadView {
        View(try engine.makeReadView(), self)
    }
    func commit(_ batch: WriteBatch) throws(StorageError) { try engine.commit(batch) }
    func flush() throws(StorageError) { try engine.flush() }
    func close() throws(StorageError) { try engine.close() }
    func makeReplacement(of spans: [KeySpan]) throws(StorageError) -> any Replacement {
        try engine.makeReplacement(of: spans)
    }
    func persistedValue(for key: Bytes) throws(StorageError) -> Bytes? {
        try engine.persistedValue(for: key)
    }

    private final class View: ReadView {
        let view: any ReadView
        let owner: ShortScanEngine

        init(_ view: any ReadView, _ owner: ShortScanEngine) {
            (self.view, self.owner) = (view, owner)
        }

        func value(for key: Bytes) throws(StorageError) -> Bytes? { try view.value(for: key) }
        func makeIterator(lower: Bytes, upper: Bytes?) throws(StorageError) -> any EngineIterator {
            owner.iterators.add(1, ordering: .relaxed)
            return Iterator(try view.makeIterator(lower: lower, upper: upper), owner.end)
        }
    }

    private final class Iterator: EngineIterator {
        let iterator: any EngineIterator
        let end: Bytes
        var isForward = true

        init(_ iterator: any EngineIterator, _ end: Bytes) {
            (self.iterator, self.end) = (iterator, end)
        }

        var isValid: Bool { iterator.isValid && !(isForward && iterator.key == end) }
        var key: Bytes { iterator.key }
        var value: Bytes { iterator.value }
        func seek(to key: Bytes) { iterator.seek(to: key) }
        func seekBackwards(to key: Bytes) {
            isForward = false
            iterator.seekBackwards(to: key)
        }
        func next() { iterator.next() }
        func previous() { iterator.previous() }
        func checkStatus() throws(StorageError) { try iterator.checkStatus() }
    }
}
