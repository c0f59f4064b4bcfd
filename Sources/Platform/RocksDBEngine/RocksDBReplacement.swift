import Primitives
import RocksDBShim
import StorageEngine
import Synchronization

/// Table files that are staged beside the store and ingested together (docs/formats/storage-engine.md,
/// "Ingestion"). The shim checks the order of the rows.
final class RocksDBReplacement: Replacement {
    private let engine: RocksDBEngine
    private let handle: OpaquePointer
    /// This replacement's share of the engine's `stagedBytes`.
    private var staged = 0

    init(
        engine: RocksDBEngine, spans: [KeySpan], directory: String, number: UInt64, fileBytes: Int
    ) throws(StorageError) {
        try check(rocksdb_shim_make_directory(directory), engine.directory)
        self.engine = engine
        handle = rocksdb_shim_replacement_new(
            engine.handle, "\(directory)/\(number)-", UInt64(fileBytes))
        for span in ReplacementOrder(spans).spans {
            rocksdb_shim_replacement_cover(
                handle, span.lower, span.lower.count, span.upper, span.upper.count)
        }
    }

    deinit {
        rocksdb_shim_replacement_free(handle)
        engine.staged.subtract(staged, ordering: .relaxed)
    }

    func add(_ key: Bytes, _ value: Bytes) throws(StorageError) {
        engine.requireOpen()
        try account(rocksdb_shim_replacement_put(handle, key, key.count, value, value.count))
    }

    func add(key: Span<UInt8>, value: Span<UInt8>) throws(StorageError) {
        engine.requireOpen()
        let status = key.withUnsafeBytes { key in
            value.withUnsafeBytes { value in
                rocksdb_shim_replacement_put(
                    handle, key.baseAddress, key.count, value.baseAddress, value.count)
            }
        }
        try account(status)
    }

    func prepare() throws(StorageError) {
        engine.requireOpen()
        try account(rocksdb_shim_replacement_prepare(handle))
    }

    func install(below upper: Bytes?) throws(StorageError) {
        engine.requireOpen()
        if let upper { try account(rocksdb_shim_replacement_end_below(handle, upper, upper.count)) }
        let status = rocksdb_shim_replacement_install(handle)
        engine.staged.subtract(staged, ordering: .relaxed)
        staged = 0
        try check(status, engine.directory)
    }

    /// Checks the outcome of a call, and counts the bytes that it has written.
    private func account(_ status: rocksdb_shim_status) throws(StorageError) {
        try check(status, engine.directory)
        let grown = Int(rocksdb_shim_replacement_bytes(handle)) - staged
        guard grown != 0 else { return }
        staged += grown
        engine.staged.add(grown, ordering: .relaxed)
    }
}
