import Consensus
import MultiRaft
import Primitives
import RecordModel
import RecordStore
import ReplicatedLog
import StoreAPI
import TransportSecurity

/// The Raft groups of a node, as its disk has them.
enum GroupSetup {
    /// The groups of the built-in keyspaces.
    static let groupIDs: [GroupID] = KeyspaceID.all.map(\.group)

    /// Ticks in a heartbeat interval: the resolution in which election timeouts are drawn.
    static let ticksPerHeartbeat = 5
    /// A group that has had nothing to do for so many election timeouts is put to sleep.
    private static let timeoutsUntilSleep = 1
    /// Of a group's entries on their way to one follower, which then waits for its answers. All groups share the
    /// connection and the follower's log: what one that catches up has under way, the others wait behind. Enough for
    /// 400 MB a second where an answer takes 10 ms.
    private static let inflightBytesMax = 4 << 20
    /// Groups of `NodeConfiguration.idleGroups` are numbered from here.
    static let firstIdleGroup: UInt32 = 0x1_0000

    /// Between two ticks.
    static func tickNanoseconds(_ configuration: NodeConfiguration) -> UInt64 {
        (configuration.heartbeatInterval / ticksPerHeartbeat).nanoseconds
    }

    static func raftSettings(_ configuration: NodeConfiguration) -> RaftSettings {
        let ratio = configuration.electionTimeout / configuration.heartbeatInterval
        let timeout = Int((ratio * Double(ticksPerHeartbeat)).rounded())
        // The first tick after a burst may follow it at once.
        let lease = LeaderLeaseSettings(
            tickNanoseconds: tickNanoseconds(configuration),
            driftMaxPPM: UInt64(configuration.leaseDriftPPM),
            ticksMargin: ConsensusLoop.ticksAtOnceMax + 1)
        return RaftSettings(
            electionTimeoutTicks: timeout, heartbeatTicks: ticksPerHeartbeat,
            maxInflightBytes: inflightBytesMax, maxEntryBytes: RequestLimits.commandBytes,
            // Each group keeps so much of what it has applied, and a member may have dozens.
            cacheBytesMax: min(max(configuration.cacheBytes / 64, 2 << 20), 32 << 20),
            // `LogTrimmer` says when the log is too long.
            entriesKept: .max, entriesKeptForFollowers: .max,
            hibernationTicks: timeoutsUntilSleep * timeout,
            leaderLease: configuration.leaseDriftPPM > 0 ? lease : nil, detectsStalls: true)
    }

    /// The built-in keyspaces of which this node has replicas.
    static func keyspaces(of origin: ClusterOrigin) -> [KeyspaceID] {
        origin.isStorage ? [.system] : KeyspaceID.all
    }

    /// Groups in which this node has a seat from its first start on.
    static func seats(of origin: ClusterOrigin) -> [GroupID] {
        let idle = origin.isStorage ? 0 : UInt32(origin.idleGroups)
        return keyspaces(of: origin).map(\.group) + (0..<idle).map { GroupID(firstIdleGroup + $0) }
    }

    /// - Parameter recovered: of each seat and each live replica of the list.
    static func openGroups(
        _ configuration: NodeConfiguration, _ origin: ClusterOrigin, replicas: ReplicaList,
        recovered: [GroupID: RecoveredGroup],
        storage: NodeStorage,
        generator: inout some RandomNumberGenerator
    ) throws(ConfigurationError) -> [RaftGroup] {
        // To a node that joined it is an address book, which does not name it.
        let founding = Configuration(voters: origin.founders.map(Membership.firstSeat))
        let wanted =
            seats(of: origin).map { ($0, Membership.firstSeat(of: origin.node), founding) }
            + replicas.live.map { ($0.keyspace.group, $0.replica, $0.bootstrap) }
        let settings = raftSettings(configuration)
        var groups: [RaftGroup] = []
        for (group, replica, bootstrap) in wanted {
            guard let known = recovered[group] else {
                preconditionFailure("the log says nothing of group \(group)")
            }
            groups.append(
                try openGroup(
                    known, replica: replica, bootstrap: bootstrap, store: storage.stores[group],
                    settings: settings,
                    storage: storage, seed: generator.next()))
        }
        return groups
    }

    static func openGroup(
        _ known: RecoveredGroup, replica: ReplicaID, bootstrap: Configuration, store: RecordStore?,
        settings: RaftSettings, storage: NodeStorage, seed: UInt64
    ) throws(ConfigurationError) -> RaftGroup {
        var known: RecoveredGroup = known
        storage.marks.restore(&known, as: replica)
        let directory: DataDirectory = storage.directory
        do {
            // A group without records has no state that could lack what the log has let go.
            var restored = try RestoredState(
                group: known, bootstrap: bootstrap,
                appliedIndex: store?.appliedIndex ?? known.truncatedThrough,
                incarnation: directory.identity.incarnation, starts: directory.starts)
            if let store { try restored.takeState(of: store, bootstrap: bootstrap) }
            return try RaftGroup(
                group: known.group, replica: replica, settings: settings, restored: restored,
                seed: seed)
        } catch {
            throw ConfigurationError(
                "group \(known.group): this node's log and state contradict each other: "
                    + "\(ErrorText.describe(error)). It must neither vote nor serve: move "
                    + "\(directory.path) aside and check the disk")
        }
    }
}

extension RestoredState {
    /// - Parameter bootstrap: in force until the log says otherwise.
    init(
        group: RecoveredGroup, bootstrap: Configuration, appliedIndex: LogIndex,
        incarnation: UInt64, starts: [UInt64]
    ) throws(DecodingFailure) {
        var configurations: [ConfigurationEntry] = []
        if group.startConfiguration.isEmpty {
            configurations.append(ConfigurationEntry(index: .zero, configuration: bootstrap))
        } else {
            configurations.append(
                ConfigurationEntry(
                    index: group.startConfigurationIndex,
                    configuration: try Configuration(decoding: group.startConfiguration)))
        }
        for entry in group.configurationEntries {
            guard case .configuration(let bytes) = entry.payload else { continue }
            configurations.append(
                ConfigurationEntry(
                    index: entry.index, configuration: try Configuration(decoding: bytes)))
        }
        self.init(
            hardState: group.hardState, configurations: configurations,
            log: LogSummary(
                firstIndex: group.firstIndex, lastIndex: group.lastIndex,
                termBeforeFirst: group.truncatedTerm, termRuns: group.termRuns,
                lastTimestamp: group.lastTimestamp),
            appliedIndex: appliedIndex, incarnation: incarnation)
        self.starts = starts
        peers = group.peers
        peersAreIncomplete = group.peersAreIncomplete
        damaged = group.damaged
        voteIsUnknown = group.voteIsUnknown
        logIsUntrusted = group.isUntrusted
    }

    /// What the state machine remembers of the entries that it stands for.
    mutating func takeState(
        of store: RecordStore, bootstrap: Configuration
    ) throws {
        appliedTerm = store.appliedTerm
        appliedTimestamp = store.newestTimestamp
        stateIsDistrusted = store.trust == .distrusted
        var inForce = ConfigurationEntry(index: .zero, configuration: bootstrap)
        if let known = store.configuration {
            inForce = ConfigurationEntry(
                index: known.index, configuration: try Configuration(decoding: known.encoded))
        }
        appliedConfiguration = inForce
        // Who has forgotten its log takes no part, and must write no beginning: the next start would take that for
        // all that there ever was.
        if !logIsUntrusted, let (index, term) = try store.installedSnapshot {
            installedSnapshot = SnapshotMetadata(
                id: SnapshotID(source: ReplicaID(0), incarnation: 0, sequence: 0), index: index,
                term: term, timestamp: store.newestTimestamp, configuration: inForce)
        }
    }
}
