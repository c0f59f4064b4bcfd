/// Each member's RocksDB instance.
extension Examination {
    /// Of index and filter blocks. Data blocks miss as a matter of course when the data exceeds the memory.
    static let cacheHitShareMin = 0.8
    /// Fewer misses than this only warm the cache.
    static let cacheMissesMin = 50_000.0
    /// With this many lookups between the two scrapes, earlier ones are not considered.
    static let recentCacheLookupsMin = 10_000.0
    /// Of the member's uptime.
    static let writeStallShareMax = 0.01
    static let writeStallSecondsMin = 10.0

    mutating func checkCache() {
        for (member, metrics) in scrapedMembers() {
            let name = member.name
            var (hits, misses) = Self.metadataLookups(metrics)
            guard misses >= Self.cacheMissesMin else { continue }
            var period = "since it started"
            if let earlier = member.earlierMetrics.map(Self.metadataLookups),
                hits + misses - earlier.hits - earlier.misses >= Self.recentCacheLookupsMin
            {
                (hits, misses) = (hits - earlier.hits, misses - earlier.misses)
                period = "during this check"
            }
            let share = hits / (hits + misses)
            guard share < Self.cacheHitShareMin else { continue }
            report(
                .warning, name,
                "the block cache of \(name) had a hit rate of \(Words.whole(share * 100))% for "
                    + "indexes and filters \(period)",
                action: "Raise --cache-bytes to at least 2% of the member's data.", .stalls)
        }
    }

    private static func metadataLookups(_ metrics: MetricSet) -> (hits: Double, misses: Double) {
        func sum(_ name: String) -> Double {
            metrics[name].filter { $0.labels["kind"] != "data" }.reduce(0) { $0 + $1.value }
        }
        return (sum("spine_rocksdb_cache_hits_total"), sum("spine_rocksdb_cache_misses_total"))
    }

    mutating func checkWriteStalls() {
        let counter = "spine_rocksdb_write_stall_seconds_total"
        for (member, metrics) in scrapedMembers() {
            guard let seconds = metrics.value(counter) else { continue }
            let uptime = facts.now - (metrics.value("process_start_time_seconds") ?? 0)
            let backlog: Double = metrics.value("spine_rocksdb_pending_compaction_bytes") ?? 0
            let backlogGiB = backlog / 1_073_741_824
            let summary: String
            if metrics.value("spine_rocksdb_write_stalled") == 1
                || seconds > member.earlierMetrics?.value(counter) ?? seconds
            {
                summary = "RocksDB is stalling writes on \(member.name)"
            } else if seconds >= max(Self.writeStallSecondsMin, uptime * Self.writeStallShareMax) {
                summary =
                    "RocksDB has stalled writes on \(member.name) for \(Words.duration(seconds)) "
                    + "in \(Words.duration(uptime))"
            } else if backlogGiB >= 8 {
                // RocksDB merges files within level 0, so a backlog can grow far without a stall.
                summary =
                    "\(member.name) has \(Words.whole(backlogGiB)) GiB of compactions pending, "
                    + "which takes disk space and slows searches"
            } else {
                continue
            }
            report(
                .warning, member.name, summary,
                action: "Flushes or compactions are behind. Lower the write rate, or give it a "
                    + "faster disk or more CPU.", .stalls)
        }
    }
}
