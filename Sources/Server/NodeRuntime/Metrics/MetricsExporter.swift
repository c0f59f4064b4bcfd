import Consensus
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// Collects the components' metrics in the Prometheus text format.
final class MetricsExporter: NodeComponent {
    let context: NodeContext
    let storage: NodeStorage
    let proposer: Proposer
    let reads: ReadCoordinator
    let replicator: Replicator
    let watching: WatchService
    let alarms: AlarmManager
    let zones: ZoneMonitor
    let prober: PeerProber
    let stateGuard: StateGuard
    /// The client listeners, which know how many response bytes their clients have not read.
    let clientServers = Mutex<[RPCServer]>([])
    /// The metrics of services outside the node, in the text format.
    let additions = Mutex<[@Sendable () -> String]>([])

    init(
        _ context: NodeContext, storage: NodeStorage, proposer: Proposer, reads: ReadCoordinator,
        replicator: Replicator, watching: WatchService, alarms: AlarmManager, zones: ZoneMonitor,
        prober: PeerProber, stateGuard: StateGuard
    ) {
        self.context = context
        self.storage = storage
        self.proposer = proposer
        self.reads = reads
        self.replicator = replicator
        self.watching = watching
        self.alarms = alarms
        self.zones = zones
        self.prober = prober
        self.stateGuard = stateGuard
    }

    /// The body of `/metrics`.
    func metricsText() -> String {
        let queues = queues()
        var text = ""
        let groups = stores.keyspaces.map { ($0, board.status(of: $0.group)) }
        func perGroup(
            _ name: String, _ help: String, _ type: String, _ value: (GroupStatus) -> UInt64
        ) {
            MetricLine(
                name: name, help: help, type: type,
                samples: groups.map { keyspace, status in
                    ("keyspace=\"\(keyspace)\"", "\(status.map(value) ?? 0)")
                }
            ).write(into: &text)
        }
        perGroup(
            "etcd_server_has_leader", "Whether or not a leader exists. 1 is existence, 0 is not.",
            "gauge"
        ) { $0.leader == nil ? 0 : 1 }
        perGroup(
            "etcd_server_is_leader",
            "Whether or not this member is a leader. 1 if is, 0 otherwise.", "gauge"
        ) { $0.role == .leader ? 1 : 0 }
        perGroup(
            "etcd_server_is_learner",
            "Whether or not this member is a learner. 1 if is, 0 otherwise.", "gauge"
        ) { $0.isLearner ? 1 : 0 }
        perGroup(
            "etcd_server_proposals_committed_total", "Index of the last committed log entry.",
            "gauge"
        ) { $0.commitIndex.rawValue }
        perGroup(
            "etcd_server_proposals_applied_total", "Index of the last applied log entry.", "gauge"
        ) { $0.appliedIndex.rawValue }
        perGroup("spine_raft_term", "The group's term.", "gauge") { $0.term.rawValue }
        func single(_ name: String, _ help: String, _ type: String, _ value: some Numeric) {
            MetricLine(name: name, help: help, type: type, samples: [("", "\(value)")])
                .write(into: &text)
        }
        single(
            "etcd_server_proposals_pending", "Proposals in flight.", "gauge",
            proposer.completions.backlog.waiting)
        single(
            "etcd_server_proposals_failed_total", "Proposals that failed.",
            "counter", metrics.proposalsFailed.value)
        single(
            "etcd_server_leader_changes_seen_total", "Changes of role, term or leader seen.",
            "counter", metrics.leaderChanges.value)
        single(
            "etcd_server_heartbeat_send_failures_total",
            "Turns in which ticks were skipped because the node was overloaded or paused.",
            "counter", metrics.heartbeatDelays.value)
        single(
            "etcd_server_read_indexes_served_total", "Batches of linearizable reads served.",
            "counter", metrics.readIndexesServed.value)
        single(
            "spine_reads_on_loop_total", "Brief reads served from memory on an event loop.",
            "counter", metrics.readsOnLoop.value)
        single(
            "spine_reads_moved_to_pool_total",
            "Brief reads that needed the disk or more work, and started again on a read thread.",
            "counter", metrics.readsMovedToPool.value)
        single(
            "etcd_network_peer_sent_bytes_total", "Bytes sent to peers.", "counter",
            metrics.peerSentBytes.value)
        single(
            "etcd_network_peer_received_bytes_total", "Bytes received from peers.", "counter",
            metrics.peerReceivedBytes.value)
        for line in configuration.processLimits.metricLines { line.write(into: &text) }
        MetricLine(
            name: "spine_queue_length",
            help: "The current size of each queue (docs/operations/overload.md).",
            type: "gauge", samples: queues.map { ("queue=\"\($0.name)\"", "\($0.length)") }
        ).write(into: &text)
        MetricLine(
            name: "spine_queue_limit", help: "The limit of each queue.", type: "gauge",
            samples: queues.map { ("queue=\"\($0.name)\"", "\($0.limit)") }
        ).write(into: &text)
        single(
            "spine_peer_frames_dropped_total", "Frames that could not be sent to a peer.",
            "counter", metrics.peerFramesDropped.value)
        single(
            "spine_raft_contract_breaches_total",
            "Peer messages and log results that violated the Raft protocol.", "counter",
            metrics.contractBreaches.value)
        let watching = self.watching.gauges
        single(
            "etcd_debugging_mvcc_watch_stream_total", "Total number of watch streams.", "gauge",
            watching.streams.value)
        single(
            "etcd_debugging_mvcc_watcher_total", "Total number of watchers.", "gauge",
            watching.watchers.value)
        single(
            "etcd_debugging_mvcc_slow_watcher_total", "Total number of unsynced slow watchers.",
            "gauge", watching.slowWatchers.value)
        single(
            "etcd_debugging_mvcc_events_total",
            "Total number of events applied while a watcher was open.", "counter",
            watching.events.value)
        MetricLine(
            name: "spine_state_untrusted",
            help:
                "1 while this node's copy of the keyspace is damaged or differs from the others', and is not read.",
            type: "gauge",
            samples: stores.keyspaces.map { keyspace in
                let isTrusted = stores[keyspace.group].map(stateGuard.condition)?.trust == .trusted
                return ("keyspace=\"\(keyspace)\"", isTrusted ? "0" : "1")
            }
        ).write(into: &text)
        MetricLine.gauge(
            "spine_groups_missing_restored_rows",
            "Replicas that were left out of a restore or first load, and await a group snapshot.",
            stateGuard.replicasLackingRestoredRows
        ).write(into: &text)
        MetricLine(
            name: "spine_log_damaged_entries",
            help: "Damaged log entries that await repair from other members.",
            type: "gauge",
            samples: stores.keyspaces.map { keyspace in
                ("keyspace=\"\(keyspace)\"", "\(storage.damagedEntries(of: keyspace))")
            }
        ).write(into: &text)
        single(
            "spine_state_rebuilds_total",
            "Times that this node discarded its replica of a keyspace to rebuild it from another member.",
            "counter",
            metrics.rebuilds.value)
        single(
            "spine_damage_found_total",
            "Times that this node's data was found to be damaged or to differ from the other members'.",
            "counter", metrics.damageFound.value)
        single(
            "spine_digests_compared_total",
            "Times that this node's data were compared with the other members'.", "counter",
            metrics.digestsCompared.value)
        single(
            "spine_scrub_read_bytes_total", "Bytes read by the background corruption check.",
            "counter",
            metrics.scrubbedBytes.value)
        single(
            "spine_scrub_passes_total", "Completed passes of the background corruption check.",
            "counter", metrics.scrubPasses.value)
        single(
            "spine_scrub_last_pass_timestamp_seconds",
            "When the last pass of the corruption check ended, in seconds since 1970; 0 before the first.",
            "gauge",
            metrics.scrubEndedAt.value)
        single("spine_groups", "Raft groups on this node.", "gauge", metrics.groups.value)
        single(
            "spine_groups_asleep", "Idle Raft groups that are hibernating.", "gauge",
            metrics.groupsAsleep.value)
        single("spine_groups_led", "Groups that this node leads.", "gauge", metrics.groupsLed.value)
        single(
            "spine_groups_quarantined",
            "Raft groups in which this node is quarantined, because its disk lost acknowledged writes.",
            "gauge", metrics.groupsQuarantined.value)
        single(
            "spine_group_ticks_total", "Ticks of Raft groups that were not hibernating.", "counter",
            metrics.groupTicks.value)
        single(
            "spine_group_wakes_total", "Times that a hibernating Raft group was woken.", "counter",
            metrics.groupWakes.value)
        single(
            "spine_peer_batches_total", "Batches of Raft messages sent to other nodes.", "counter",
            metrics.peerBatches.value)
        single(
            "spine_raft_messages_total", "Raft messages sent in batches to other nodes.", "counter",
            metrics.raftMessages.value)
        // Alerts for etcd divide by it: 0 would fire them.
        if configuration.quotaBytes > 0 {
            single(
                "etcd_server_quota_backend_bytes", "The storage quota in bytes.", "gauge",
                Int(clamping: configuration.quotaBytes))
        }
        MetricLine(
            name: "etcd_debugging_server_alarms", help: "Alarms that are active.", type: "gauge",
            samples: alarms.knownAlarms.map {
                ("server_id=\"\($0.member)\",alarm_type=\"\($0.kind.name)\"", "1")
            } + prober.clockAlarmSamples
        ).write(into: &text)
        for line in zones.zoneMetrics + prober.probeMetrics { line.write(into: &text) }
        for line in memberLines + diskLines { line.write(into: &text) }
        for line in metrics.stalls.lines(context.mailboxes.apply) { line.write(into: &text) }
        single(
            "etcd_mvcc_db_total_size_in_bytes", "Bytes of the state on disk and in memory.",
            "gauge", storage.stateBytes)
        single(
            "etcd_debugging_mvcc_db_compaction_keys_total",
            "Rows removed by garbage collection after compaction.", "counter",
            metrics.rowsRemoved.value)
        single(
            "spine_log_size_in_bytes", "Bytes of the Raft log's segments on disk.", "gauge",
            metrics.logBytes.value)
        single(
            "spine_log_retained_groups",
            "Groups whose log is kept for another member's group snapshot.", "gauge",
            metrics.logRetainedGroups.value)
        single(
            "etcd_network_snapshot_send_inflights_total",
            "Group snapshots that are kept for other members.", "gauge",
            metrics.snapshotsKept.value)
        single(
            "etcd_network_snapshot_send_success",
            "Group snapshots that were sent completely.", "counter", metrics.snapshotsSent.value)
        single(
            "spine_network_snapshot_sent_bytes_total", "Bytes of group snapshots sent.", "counter",
            metrics.snapshotSentBytes.value)
        single(
            "spine_network_snapshot_rest_seconds_total",
            "Time for which group snapshot transfers were throttled in favour of client requests.",
            "counter", Double(metrics.snapshotRestNanoseconds.value) / 1e9)
        single(
            "etcd_network_snapshot_receive_inflights_total",
            "Group snapshots that are being received.", "gauge", metrics.snapshotsReceiving.value)
        single(
            "etcd_network_snapshot_receive_failures",
            "Failed attempts to fetch a group snapshot.", "counter",
            metrics.snapshotReceiveFailures.value)
        single(
            "spine_network_snapshot_received_bytes_total", "Bytes of group snapshots received.",
            "counter", metrics.snapshotReceivedBytes.value)
        single(
            "etcd_server_snapshot_apply_in_progress_total",
            "1 if the server is applying the incoming snapshot. 0 if none.", "gauge",
            metrics.snapshotsInstalling.value)
        metrics.snapshotReceive.write(
            name: "etcd_network_snapshot_receive_total_duration_seconds",
            help: "Seconds from requesting a group snapshot to installing it.",
            into: &text)
        metrics.logSync.write(
            name: "etcd_disk_wal_fsync_duration_seconds",
            help: "Duration of a log sync in seconds.",
            into: &text)
        metrics.engineCommit.write(
            name: "etcd_disk_backend_commit_duration_seconds",
            help: "Seconds taken to apply a batch of entries.", into: &text)
        for line in ProcessStatistics.lines() { line.write(into: &text) }
        return text
    }
}
