import Primitives

/// Installed as one batch behind a flush, and written back at once: for RocksDB, too, everything
/// that came before is durable then.
final class MemoryReplacement: Replacement {
    private let engine: MemoryEngine
    private var order: ReplacementOrder
    private var rows: [(key: Bytes, value: Bytes)] = []

    init(engine: MemoryEngine, spans: [KeySpan]) {
        self.engine = engine
        order = ReplacementOrder(spans)
    }

    func add(_ key: Bytes, _ value: Bytes) {
        order.advance(to: key)
        rows.append((key, value))
    }

    func install(below upper: Bytes?) throws(StorageError) {
        if let upper { order.end(below: upper) }
        var batch = WriteBatch()
        for span in order.spans { batch.deleteRange(from: span.lower, to: span.upper) }
        for row in rows { batch.put(row.key, row.value) }
        try engine.flush(with: batch)
    }
}
