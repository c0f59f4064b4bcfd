/// Each member's read pool and apply threads (docs/operations/overload.md, "Threads"). The shares are those of the alert
/// `SpinePoolSaturated`.
extension Examination {
    /// Of the time between the two scrapes.
    static let readSaturationShareMax = 0.5
    static let applyBusyShareMax = 0.9
    /// Since the member started. Less is a cold cache, or the replay of its log.
    static let poolSecondsMin = 60.0

    mutating func checkPools() {
        for (member, metrics) in scrapedMembers() {
            guard let earlier = member.earlierMetrics,
                let start = earlier.value("spine_uptime_seconds"),
                let end = metrics.value("spine_uptime_seconds"), end > start
            else { continue }
            /// Of the pool's busiest series.
            func share(_ counter: String, pool: String) -> Double {
                var seconds = 0.0
                for sample in metrics[counter] where sample.labels["pool"] == pool {
                    guard sample.value >= Self.poolSecondsMin,
                        let before = earlier.value(counter, sample.labels)
                    else { continue }
                    seconds = max(seconds, sample.value - before)
                }
                return min(1, seconds / (end - start))
            }
            let reads = share("spine_pool_saturated_seconds_total", pool: "read")
            let writes = share("spine_thread_busy_seconds_total", pool: "apply")
            if reads > Self.readSaturationShareMax {
                report(
                    .warning, member.name,
                    "reads on \(member.name) waited for a thread for \(Words.whole(reads * 100))% of this check",
                    action:
                        "Raise --cache-bytes, or --read-threads if the disk can take more reads at once.",
                    .overload)
            }
            if writes > Self.applyBusyShareMax {
                report(
                    .warning, member.name,
                    "an apply thread of \(member.name) was busy for \(Words.whole(writes * 100))% of this check",
                    action:
                        "Unless it is loading or catching up, raise --apply-threads or split the busiest keyspace.",
                    .overload)
            }
        }
    }
}
