import Primitives
import RocksDBEngine

extension RocksDBEngine.Statistics {
    /// In Prometheus's text format.
    var metricsText: String {
        MetricLine.text([
            MetricLine(
                name: "spine_rocksdb_cache_hits_total", help: "Blocks found in the block cache.",
                type: "counter",
                samples: cacheLookups.map { ("kind=\"\($0.kind)\"", "\($0.hits)") }),
            MetricLine(
                name: "spine_rocksdb_cache_misses_total", help: "Blocks read from table files.",
                type: "counter",
                samples: cacheLookups.map { ("kind=\"\($0.kind)\"", "\($0.misses)") }),
            .counter(
                "spine_rocksdb_cache_fill_bytes_total",
                "Uncompressed bytes read from table files into the block cache.", cacheFillBytes),
            .gauge(
                "spine_rocksdb_cache_used_bytes", "Bytes of cached blocks and memtables.",
                cacheUsedBytes),
            .gauge(
                "spine_rocksdb_cache_capacity_bytes", "The limit of cached blocks and memtables.",
                cacheCapacityBytes),
            .gauge(
                "spine_rocksdb_write_stalled",
                "1 while RocksDB slows or stops writes for flushes or compactions.", isWriteStalled),
            MetricLine(
                name: "spine_rocksdb_write_stall_seconds_total",
                help: "Time that writes have waited for flushes or compactions.", type: "counter",
                samples: [("", "\(Double(writeStallMicroseconds) / 1e6)")]),
            .gauge(
                "spine_rocksdb_pending_compaction_bytes",
                "RocksDB's estimate of its compaction backlog.", pendingCompactionBytes),
            .counter("spine_rocksdb_lookups_total", "Point lookups that reached RocksDB.", lookups),
            .counter("spine_rocksdb_seeks_total", "Seeks of iterators.", seeks),
            .counter(
                "spine_rocksdb_written_rows_total", "Puts and deletions in committed batches.",
                writtenRows),
            .counter(
                "spine_rocksdb_written_bytes_total", "Bytes of committed batches.", writtenBytes),
            .counter(
                "spine_rocksdb_flushed_bytes_total", "Bytes of tables written by flushes.",
                flushedBytes),
            .counter(
                "spine_rocksdb_compacted_bytes_total", "Bytes of tables written by compactions.",
                compactedBytes),
        ])
    }
}
