import Primitives
import RocksDBShim
import StorageEngine

/// Removing deleted rows from the disk. A range deletion only hides them, and RocksDB may never compact them by itself.
extension RocksDBEngine {
    /// The sequence number of the last commit.
    package var sequence: UInt64 {
        requireOpen()
        return rocksdb_shim_sequence(handle)
    }

    /// Whether a view from before this commit is open. Compaction keeps every row that such a view sees.
    package func hasView(before sequence: UInt64) -> Bool {
        requireOpen()
        return rocksdb_shim_has_view_before(handle, sequence)
    }

    /// Rewrites every table that overlaps the span, beside reads and writes. On a full disk it waits for free space.
    package func compactRange(_ span: KeySpan) throws(StorageError) {
        requireOpen()
        try check(
            rocksdb_shim_compact_range(
                handle, span.lower, span.lower.count, span.upper, span.upper.count),
            directory)
    }

    /// The first step in replacing the MANIFEST, which names the first and last key of every table that it ever
    /// listed. RocksDB starts a new one only when the old one is too long, so this deletes a key of that length.
    ///
    /// - Returns: the span to compact once no earlier view is open. That replaces the MANIFEST, and drops the key.
    package func overfillManifest() throws(StorageError) -> KeySpan {
        var batch = WriteBatch()
        batch.delete(Bytes(repeating: 0, count: rocksdb_shim_manifest_bytes_max()))
        try commit(batch)
        return KeySpan(lower: [0], upper: [0, 1])
    }

    /// Makes running and later calls of `compactRange` throw. Call it only before closing the engine.
    package func cancelCompactRange() {
        requireOpen()
        rocksdb_shim_cancel_compact_range(handle)
    }
}
