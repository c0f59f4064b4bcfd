import RocksDBShim

/// Lets a thread that must not block, such as an event loop's, read from memtables, cached blocks and the page cache.
package enum MemoryOnlyReads {
    /// Runs `body`, in which each read of a view or an iterator fails once one of them has needed the disk, failed or
    /// exceeded the budget. These failures say nothing about the data. Calls must not be nested.
    ///
    /// Views stay usable afterwards. An iterator that has failed must be dropped.
    ///
    /// - Parameters:
    ///   - operations: gets, new iterators, seeks and steps. A read from the page cache counts as 16.
    ///   - bytes: of the values that gets find, and of the rows at which iterators stop.
    /// - Returns: false if the attempt was given up. The caller must then discard each result and error of `body`.
    package static func attempt(operations: Int, bytes: Int, _ body: () -> Void) -> Bool {
        rocksdb_shim_begin_memory_only(Int64(operations), Int64(bytes))
        body()
        return rocksdb_shim_end_memory_only()
    }
}
