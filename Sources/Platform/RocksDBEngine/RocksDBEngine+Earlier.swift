import Primitives
import RocksDBShim
import StorageEngine

/// Rewriting the tables of releases up to 0.3.0, whose filter and index are one block each.
extension RocksDBEngine {
    package struct UnpartitionedTable: Hashable, Sendable {
        package var file: TableFile
        /// The larger of its filter and its index. A lookup that misses the cache reads all of it.
        package var blockBytes: Int
        var firstKey: Bytes
    }

    /// The largest block first. Reads the properties of every table that is not open.
    package func unpartitionedTables() throws(StorageError) -> [UnpartitionedTable] {
        requireOpen()
        var found: [UnpartitionedTable] = []
        let status = withUnsafeMutablePointer(to: &found) { target in
            rocksdb_shim_unpartitioned_tables(
                handle,
                { context, path, bytes, blockBytes, key, keyCount in
                    guard let path else { return }
                    let table = UnpartitionedTable(
                        file: TableFile(path: String(cString: path), bytes: Int(bytes)),
                        blockBytes: Int(blockBytes),
                        firstKey: Bytes(UnsafeRawBufferPointer(start: key, count: keyCount)))
                    context?.assumingMemoryBound(to: [UnpartitionedTable].self).pointee
                        .append(table)
                }, UnsafeMutableRawPointer(target))
        }
        try check(status, directory)
        return found.sorted { $0.blockBytes > $1.blockBytes }
    }

    /// Compacts the table, as `compactRange` does. RocksDB may only move a table of level 0, which then needs a
    /// second call.
    package func rewrite(_ table: UnpartitionedTable) throws(StorageError) {
        // One key selects the whole table. `CompactFiles` cannot be cancelled in 7.8, and would take all
        // adjacent tables of a group snapshot at once.
        try compactRange(KeySpan(lower: table.firstKey, upper: table.firstKey + [0]))
    }
}
