import Logging
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import RocksDBEngine
import StorageEngine

/// A node's data directory, with its open log and state.
struct NodeStorage: Sendable {
    let directory: DataDirectory
    let log: ReplicatedLog
    let engine: RocksDBEngine
    let stores: KeyspaceRegistry
    let marks: AppliedMarks

    /// What `open` read from the disk. Only the assembly of the node needs it.
    struct Recovered {
        var origin: ClusterOrigin
        var members: [ClusterMember]
        var groups: [GroupID: RecoveredGroup]
        var replicas: ReplicaList
        var mark: RebuildMark
        var disputes: [GroupID: Dispute]
    }

    static func open(
        _ configuration: NodeConfiguration, joining: ClusterOrigin?, logger: Logger
    ) throws(ConfigurationError) -> (NodeStorage, Recovered) {
        let rejoining = try RejoinMark.prepare(configuration)
        if let rejoining {
            logger.notice(
                "deleted the quarantined member's data; rejoining",
                metadata: ["member": "\(rejoining.node)"])
        }
        let joining = rejoining ?? joining
        let known = try ClusterOrigin.read(in: configuration.dataDirectory)
        var founding = configuration
        let restoreID = try RestoredDirectory.restoreID(in: configuration.dataDirectory)
        if let restoreID {
            guard joining == nil else {
                throw ConfigurationError(
                    "--data-dir \(configuration.dataDirectory) holds a restore, which starts a "
                        + "new cluster; a member that joins one starts with an empty directory")
            }
            // Only nodes with the same restored data get this cluster ID, whatever the flags are.
            founding.clusterToken += " \(restoreID)"
        }
        let origin = known ?? joining ?? ClusterOrigin(founding: founding)
        try origin.check(configuration)
        let directory = try DataDirectory.open(
            path: configuration.dataDirectory, cluster: origin.cluster, node: origin.node,
            isRestored: restoreID != nil, encryption: configuration.encryption)
        if known == nil { try origin.write(in: directory.path) }
        if rejoining != nil { try RejoinMark.clear(in: directory.path) }
        // Who is a member now stands in what is to be opened.
        let members = try ClusterOrigin.addresses(in: directory.path) ?? origin.members
        let hasPeers = members.contains { $0.node != origin.node }
        if restoreID != nil, !directory.identity.isInitialized {
            let entries = try RestoredKeyspaces.read(
                in: directory.path, keys: directory.keys, founders: origin.founders
            )
            .placements.compactMap { ReplicaList.Entry(of: $0, on: origin.node, isLive: true) }
            if !entries.isEmpty { try ReplicaList(entries: entries).write(in: directory.path) }
        }
        let replicas = try ReplicaList.read(in: directory.path)
        let placed = replicas.live.map(\.keyspace)
        let (log, recovered) = try openLog(
            directory, configuration, seats: GroupSetup.seats(of: origin) + placed.map(\.group),
            hasPeers: hasPeers,
            firstTerm: restoreID == nil ? .zero : ShardLoader.term, logger: logger)
        // Such a replica would be begun again, and would have forgotten its votes.
        let listed = replicas.entries.map(\.keyspace.group)
        if let unlisted = recovered.keys.first(where: { $0.isPlaced && !listed.contains($0) }) {
            throw ConfigurationError(
                "--data-dir \(directory.path): the log has group \(unlisted), which the file \(ReplicaList.fileName) "
                    + "does not list; \(Replacement.steps(for: origin.node))")
        }
        directory.removeDiscardedState()
        let marks = try AppliedMarks(directory: directory.path, logger: logger)
        var mark = try RebuildMark.read(in: directory.path)
        let disputes = try Dispute.read(in: directory.path, keys: directory.keys)
        let (engine, stores) = try openState(
            directory, &mark, keyspaces: GroupSetup.keyspaces(of: origin) + placed,
            settings: configuration.engineSettings,
            mergingLeaves: configuration.diskReserveBytes / 2, hasPeers: hasPeers, logger: logger)
        for group in disputes.keys { stores[group]?.setTrust(.disputed) }
        try directory.markInitialized()
        return (
            NodeStorage(
                directory: directory, log: log, engine: engine, stores: stores, marks: marks),
            Recovered(
                origin: origin, members: members, groups: recovered, replicas: replicas, mark: mark,
                disputes: disputes)
        )
    }

    /// Entries of the keyspace's log whose contents are lost here, and have not come back yet.
    func damagedEntries(of keyspace: KeyspaceID) -> UInt64 {
        log.damaged(of: keyspace.group).reduce(0) { count, range in
            count + range.upperBound.rawValue - range.lowerBound.rawValue + 1
        }
    }

    /// Bytes of the state on disk and in memtables.
    var stateBytes: Int { Int(engine.diskBytes + engine.memtableBytes) }

    /// Whether so many bytes of the disk stay free during one compaction.
    func hasSpaceToCompact(keeping free: UInt64) -> Bool {
        // Above RocksDB's `max_compaction_bytes`, which bounds the neighbours that are compacted with a table.
        let compactionBytesMax: UInt64 = 2 << 30
        let needed = min(engine.diskBytes, compactionBytesMax)
        return directory.reserve.disk?.left ?? .max >= free + needed
    }

    /// Flushes the state, so that the next start replays nothing. No thread may be using it.
    func close(logger: Logger) {
        // What hinders it is told by whoever closes the engine.
        for store in stores.values { try? store.keepCounts() }
        do throws(StorageError) { try engine.close() } catch {
            logger.error("failed to flush the state; the next start replays the log: \(error)")
        }
        directory.release()
    }
}
