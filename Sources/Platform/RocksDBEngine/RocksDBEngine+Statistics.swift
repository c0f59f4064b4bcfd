import RocksDBShim

extension RocksDBEngine {
    /// The block cache, write stalls and the work done. Counters start when the engine is opened.
    package struct Statistics: Sendable {
        /// By kind of block. Compactions and scans count too.
        package var cacheLookups: [(kind: String, hits: UInt64, misses: UInt64)]
        /// Uncompressed bytes that were read from table files into the cache.
        package var cacheFillBytes: UInt64
        package var cacheUsedBytes: UInt64
        package var cacheCapacityBytes: UInt64
        /// Whether commits are slowed or stopped until flushes or compactions catch up.
        package var isWriteStalled: Bool
        package var writeStallMicroseconds: UInt64
        package var pendingCompactionBytes: UInt64
        /// Point lookups that reached RocksDB, because the lookup cache did not have them.
        package var lookups: UInt64
        package var seeks: UInt64
        /// Puts and deletions in committed batches.
        package var writtenRows: UInt64
        package var writtenBytes: UInt64
        /// Bytes of the tables that flushes have written, after compression.
        package var flushedBytes: UInt64
        /// The same for compactions.
        package var compactedBytes: UInt64
    }

    /// The number of table files in each level, from level 0 to the last.
    package var tablesByLevel: [Int] {
        requireOpen()
        return (0...6).map {
            Int(rocksdb_shim_int_property(handle, "rocksdb.num-files-at-level\($0)"))
        }
    }

    package var statistics: Statistics {
        requireOpen()
        func property(_ name: String) -> UInt64 {
            rocksdb_shim_int_property(handle, "rocksdb.\(name)")
        }
        func ticker(_ name: String) -> UInt64 { rocksdb_shim_ticker(handle, "rocksdb.\(name)") }
        return Statistics(
            cacheLookups: ["data", "index", "filter"].map {
                ($0, ticker("block.cache.\($0).hit"), ticker("block.cache.\($0).miss"))
            },
            cacheFillBytes: ticker("block.cache.bytes.write"),
            cacheUsedBytes: property("block-cache-usage"),
            cacheCapacityBytes: property("block-cache-capacity"),
            isWriteStalled: property("is-write-stopped") > 0
                || property("actual-delayed-write-rate") > 0,
            writeStallMicroseconds: ticker("stall.micros"),
            pendingCompactionBytes: property("estimate-pending-compaction-bytes"),
            lookups: ticker("number.keys.read"), seeks: ticker("number.db.seek"),
            writtenRows: ticker("number.keys.written"), writtenBytes: ticker("bytes.written"),
            flushedBytes: ticker("flush.write.bytes"),
            compactedBytes: ticker("compact.write.bytes"))
    }
}
