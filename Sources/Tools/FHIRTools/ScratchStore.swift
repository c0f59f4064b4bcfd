import JSON
import RocksDBEngine
import StorageEngine

/// Sorted JSON rows on disk, for working sets that are larger than memory. A crash loses the writes since some point
/// after the last `flush`.
final class ScratchStore {
    private let engine: RocksDBEngine

    init(directory: String) throws {
        var settings = RocksDBSettings()
        settings.cacheBytes = 96 << 20
        settings.memtableBytes = 16 << 20
        settings.openFilesMax = 256
        engine = try RocksDBEngine.open(directory: directory, settings: settings)
    }

    func value(_ key: String) throws -> JSONValue? {
        try engine.makeReadView().value(for: Array(key.utf8)).map { try JSONParser.parse($0) }
    }

    /// Atomic. Nil deletes a row.
    func write(_ rows: [(String, JSONValue?)]) throws {
        var batch = WriteBatch()
        for (key, value) in rows {
            if let value {
                batch.put(Array(key.utf8), value.serialized())
            } else {
                batch.delete(Array(key.utf8))
            }
        }
        try engine.commit(batch)
    }

    func set(_ key: String, _ value: JSONValue?) throws { try write([(key, value)]) }

    /// The first row with the prefix that passes the test, which gets the rest of its key. It sees no later writes.
    func first(
        _ prefix: String, from start: String = "",
        where test: (String, JSONValue) throws -> Bool = { _, _ in true }
    ) throws -> JSONValue? {
        let lower = Array(prefix.utf8)
        let rows = try engine.makeReadView().makeIterator(lower: lower, upper: lower + [0xFF])
        rows.seek(to: lower + start.utf8)
        while rows.isValid {
            let value = try JSONParser.parse(rows.value)
            if try test(String(decoding: rows.key[lower.count...], as: UTF8.self), value) {
                return value
            }
            rows.next()
        }
        try rows.checkStatus()
        return nil
    }

    func forEach(_ prefix: String, _ body: (String, JSONValue) throws -> Void) throws {
        _ = try first(prefix) {
            try body($0, $1)
            return false
        }
    }

    func flush() throws { try engine.flush() }
}
