/// Each member's replicas and disks.
extension Examination {
    /// A bucket boundary of the sync histogram.
    static let slowSyncSeconds = 0.128
    /// Fewer slow syncs than this are noise, whatever their share.
    static let slowSyncsMin = 5.0
    /// With this many syncs between the two scrapes, earlier ones are not considered.
    static let recentSyncsMin = 100.0
    static let freeShareWarning = 0.1
    static let freeShareCritical = 0.05

    mutating func checkReplicas() {
        for (member, metrics) in scrapedMembers() {
            let name = member.name
            guard let quarantined = metrics.value("spine_groups_quarantined") else {
                lacks("spine_groups_quarantined", member)
                continue
            }
            if quarantined > 0 {
                report(
                    .critical, name,
                    "\(name) lost acknowledged log entries; quarantined replicas: "
                        + Words.whole(quarantined),
                    action: "Check its disk. If the quarantine does not end, replace the member.",
                    .replaceNode)
            }
            if let count = metrics.value("spine_groups_missing_restored_rows"), count > 0 {
                report(
                    .warning, name,
                    "\(name) missed the rows of a restore or first load; replicas still to be copied: "
                        + Words.whole(count),
                    action: "Nothing is damaged. Keep the other members up until it has the rows.",
                    .recovery)
            }
            let damaged = Set(
                metrics.raised("spine_state_untrusted", by: "keyspace")
                    + metrics.raised("spine_log_damaged_entries", by: "keyspace"))
            if !damaged.isEmpty {
                report(
                    .critical, name,
                    "\(name) has damaged data in keyspace \(Words.some(damaged.sorted()))",
                    action:
                        "Keep the other members up while it repairs itself, and check its disk.",
                    .integrity)
            }
        }
    }

    /// A member lags if it has not applied an entry that was committed before the first scrapes. A
    /// difference within one scrape would only measure the write rate.
    mutating func checkLag() {
        let scraped = scrapedMembers()
        var committed: [String: Double] = [:]
        for member in facts.members {
            for sample in member.earlierMetrics?["etcd_server_proposals_committed_total"] ?? [] {
                let keyspace = sample.labels["keyspace"] ?? ""
                committed[keyspace] = max(committed[keyspace] ?? 0, sample.value)
            }
        }
        guard !committed.isEmpty else { return cannotCheck("no member reported a commit index") }
        for (member, metrics) in scraped {
            var behind: [String] = []
            for (keyspace, index) in committed.sorted(by: { $0.key < $1.key }) {
                let metric = "etcd_server_proposals_applied_total"
                guard let applied = metrics.value(metric, ["keyspace": keyspace]) else {
                    // Only `system` is on every member.
                    let isHeld =
                        metrics.value(
                            "etcd_server_proposals_committed_total", ["keyspace": keyspace]) != nil
                    if isHeld || keyspace == "system" { lacks(metric, member) }
                    continue
                }
                if applied < index { behind.append("\(keyspace): \(Words.whole(index - applied))") }
            }
            if let count = metrics.value("spine_groups_awaiting_space"), count > 0 {
                report(
                    .critical, member.name,
                    "\(member.name) cannot catch up, because a group snapshot does not fit on its disk",
                    action: "Grow its volume to hold a second copy of the group, or replace it.",
                    .space, causedBy: [member.name])
                continue
            }
            // A sick member has a finding of its own, which names the cause.
            guard !behind.isEmpty, metrics.raised("spine_member_sick", by: "cause").isEmpty else {
                continue
            }
            report(
                .warning, member.name,
                "\(member.name) has not applied entries committed over "
                    + "\(ClusterFacts.sampleSeconds) s ago (\(Words.some(behind)))",
                action: "Wait if it has just started. Otherwise check its disk and peer network.",
                .stalls, causedBy: [member.name])
        }
    }

    /// CLOCK and BACKUP are reported by their own checks.
    mutating func checkAlarms() {
        for (_, metrics) in scrapedMembers() {
            for alarm in metrics["etcd_debugging_server_alarms"] where alarm.value > 0 {
                let id = alarm.labels["server_id"] ?? "0"
                let name = id == "0" ? nil : facts.name(ofServer: id)
                let kind = alarm.labels["alarm_type"] ?? ""
                let summary = "alarm \(kind) is active" + (name.map { " for \($0)" } ?? "")
                switch kind {
                case "CLOCK", "BACKUP": continue
                case "NOSPACE"
                where metrics.value("spine_space_alarm_isolated", ["server_id": id]) == 1:
                    report(
                        .critical, name,
                        "\(summary), so keyspaces that cannot do without it reject writes",
                        action: "Grow its volume, or drain or replace it.", .space,
                        causedBy: [name ?? id])
                case "NOSPACE":
                    report(
                        .critical, name, "\(summary), so writes are rejected",
                        action: "Add disk space, or delete and compact; then run "
                            + "`spinectl alarm disarm`.", .space)
                case "CORRUPT":
                    report(
                        .critical, name, summary,
                        action: "Read the member's log. Restore a backup if no copy is intact.",
                        .integrity)
                default:
                    report(
                        .warning, name, summary, action: "Run `spinectl alarm list`.", .alerts)
                }
            }
        }
    }

    mutating func checkDiskLatency() {
        for (member, metrics) in scrapedMembers() {
            let name = member.name
            let stalls = ["spine_groups_log_stalled", "spine_groups_apply_stalled"]
            if stalls.contains(where: { metrics.value($0) ?? 0 > 0 }) {
                report(
                    .critical, name, "storage has stalled on \(name)",
                    action: "Check its disk, and send clients to other members.", .stalls,
                    causedBy: [name])
                continue
            }
            guard var syncs = Self.syncs(metrics) else {
                lacks("etcd_disk_wal_fsync_duration_seconds", member)
                continue
            }
            guard syncs.all > 0 else {
                cannotCheck("\(name) has not synced its log since it started")
                continue
            }
            var period = "since it started"
            if let earlier = member.earlierMetrics.flatMap(Self.syncs),
                syncs.all - earlier.all >= Self.recentSyncsMin
            {
                syncs = (syncs.all - earlier.all, syncs.slow - earlier.slow)
                period = "during this check"
            }
            guard syncs.slow >= Self.slowSyncsMin, syncs.slow > syncs.all / 100 else { continue }
            report(
                .warning, name,
                "\(Words.whole(syncs.slow)) of \(Words.whole(syncs.all)) log syncs on \(name) took "
                    + "over \(Words.duration(Self.slowSyncSeconds)) \(period)",
                action: "Give its log a faster disk, or remove other load from the disk.", .stalls)
        }
    }

    private static func syncs(_ metrics: MetricSet) -> (all: Double, slow: Double)? {
        let name = "etcd_disk_wal_fsync_duration_seconds"
        let fast = metrics["\(name)_bucket"].first {
            $0.labels["le"].flatMap { Double($0) } == slowSyncSeconds
        }
        guard let fast, let all = metrics.value("\(name)_count") else { return nil }
        return (all, all - fast.value)
    }

    mutating func checkDiskSpace() {
        for (member, metrics) in scrapedMembers() {
            let volumes = metrics["spine_disk_free_bytes"]
            if volumes.isEmpty { lacks("spine_disk_free_bytes", member) }
            for free in volumes {
                guard let total = metrics.value("spine_disk_total_bytes", free.labels), total > 0
                else {
                    lacks("spine_disk_total_bytes", member)
                    continue
                }
                let share = free.value / total
                guard share < Self.freeShareWarning else { continue }
                report(
                    share < Self.freeShareCritical ? .critical : .warning, member.name,
                    "a disk of \(member.name) has \(Words.size(free.value)) of "
                        + "\(Words.size(total)) free",
                    action: "Grow the volume, or compact history.", .space)
            }
        }
    }
}
