import Primitives
import RecordModel
import RecordStore
import ResourceLimits
import RocksDBEngine
import StoreAPI
import TransportSecurity

/// One line that tells an operator what is wrong with how the node was started and what to do.
package struct ConfigurationError: Error, CustomStringConvertible, Equatable, Sendable {
    package var description: String
    package init(_ description: String) { self.description = description }
}

/// Where a listener binds or a peer is found: `http://host:port`, or `https://` with TLS.
package struct HostPort: Hashable, Comparable, Sendable, CustomStringConvertible {
    package var host: String
    package var port: Int
    package var isSecure: Bool
    /// Set for a listener on a Unix socket, whose host and port mean nothing.
    package var socketPath: String?
    package init(host: String, port: Int, isSecure: Bool = false) {
        self.host = host
        self.port = port
        self.isSecure = isSecure
    }

    package static func < (a: Self, b: Self) -> Bool { (a.host, a.port) < (b.host, b.port) }

    /// As etcd writes URLs.
    package var description: String {
        if let socketPath { return "\(isSecure ? "unixs" : "unix")://\(socketPath)" }
        return "\(isSecure ? "https" : "http")://\(authority)"
    }
    package var authority: String { host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)" }

    /// One can listen there, and nobody can call it.
    var isEveryAddress: Bool { host == "0.0.0.0" || host == "::" }

    /// - Parameter flag: named in the error.
    package init(url: String, flag: String) throws(ConfigurationError) {
        guard let scheme = ["https://", "http://"].first(where: url.hasPrefix) else {
            throw ConfigurationError(
                "\(flag): \(url) is not a URL like https://10.0.0.1:2379 or http://127.0.0.1:2379")
        }
        var rest = url.dropFirst(scheme.count)
        while rest.last == "/" { rest = rest.dropLast() }
        guard let colon = rest.lastIndex(of: ":"),
            let port = Int(rest[rest.index(after: colon)...]),
            (1...65535).contains(port), !rest.contains("/")
        else {
            throw ConfigurationError(
                "\(flag): \(url) must be \(scheme)HOST:PORT with a port from 1 to 65535")
        }
        var host = rest[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
        guard !host.isEmpty else { throw ConfigurationError("\(flag): \(url) has no host") }
        self.init(host: String(host), port: port, isSecure: scheme == "https://")
    }

    /// A comma-separated list, as etcd's URL flags take.
    package static func list(_ text: String, flag: String) throws(ConfigurationError) -> [HostPort]
    {
        var urls: [HostPort] = []
        for part in text.split(separator: ",") {
            urls.append(try HostPort(url: String(part), flag: flag))
        }
        guard !urls.isEmpty else { throw ConfigurationError("\(flag): needs at least one URL") }
        return urls
    }
}

/// A member as `--initial-cluster` names it.
package struct InitialMember: Hashable, Sendable {
    package var name: String
    /// Sorted.
    package var peerURLs: [HostPort]
}

/// What a node is started with. The names and meanings are those of etcd's flags.
package struct NodeConfiguration: Sendable {
    package var name: String
    package var dataDirectory: String
    package var listenClientURLs: [HostPort]
    package var advertiseClientURLs: [HostPort]
    package var listenPeerURLs: [HostPort]
    package var initialAdvertisePeerURLs: [HostPort]
    /// Sorted by name.
    package var initialCluster: [InitialMember]
    package var clusterToken: String
    /// `--initial-cluster-state existing`: the members of `initialCluster` are asked who this node is.
    package var joinsExisting: Bool
    /// The availability zone this node stands in; empty when not told.
    package var zone: String
    /// TLS between the members; nil when their URLs are clear text.
    package var peerSecurity: PeerSecurity?
    /// `--insecure`: peers on other hosts need no certificates.
    package var isInsecure: Bool = false
    /// Encryption at rest; nil: the data directory is in clear text.
    package var encryption: EncryptionSettings?
    /// Without a key, it may be a member of an encrypted cluster.
    package var allowsUnencrypted = false
    package var heartbeatInterval: Duration
    package var electionTimeout: Duration
    /// By how many parts per million clocks may run faster or slower than true time, for leader leases; 0: there
    /// are none, and every linearizable read asks a quorum (docs/operations/leader-leases.md).
    package var leaseDriftPPM = 0
    package static let leaseDriftPPMRange = 0...200_000
    /// Groups without records beside those of the keyspaces, for measuring what idle groups cost.
    /// Part of the cluster's identity: given at the first start of all members, alike, or never.
    package var idleGroups = 0
    /// The highest cluster level that this member offers: `--max-cluster-level`.
    package var levelMax = ClusterLevel.latest
    /// A quarantined member has itself replaced, and stops with a `RejoinMark`. Its owner then opens it again.
    package var rebuildsItself = false
    /// Bytes of log segments that are kept for members that are behind. Those further behind get a group
    /// snapshot.
    package var logBytesKept = 512 << 20
    package static let logBytesKeptRange = (8 << 20)...(1 << 50)
    /// What is kept is let go by segments: an eighth of it at a time.
    var logSegmentBytes: Int { min(logBytesKept / 8, 64 << 20) / 4096 * 4096 }
    /// Operations of one transaction: etcd's `--max-txn-ops`.
    package var txnOperationsMax = 128
    package static let txnOperationsLimit = 100_000
    /// Keys and values of one request to change them: etcd's `--max-request-bytes`.
    package var requestBytesMax = 3 * 512 * 1024
    /// Of the state: etcd's `--quota-backend-bytes`; 0: none.
    package var quotaBytes: UInt64 = 0
    /// Bytes of disk that are kept for the log and the engine (`SpaceReserve`); 0: none.
    package var diskReserveBytes: UInt64 = 256 << 20
    var spaceWatch: SpaceWatch { SpaceWatch(diskReserve: diskReserveBytes, quota: quotaBytes) }
    /// Bytes of memory for blocks of table files and for what is not yet in one.
    package var cacheBytes = RocksDBSettings().cacheBytes
    package static let cacheBytesRange = (4 << 20)...(1 << 50)
    /// Of one memtable; nil follows `cacheBytes`.
    package var memtableBytes: Int?
    package var pools = PoolSizes(cores: 2)
    /// The memory budget and the limits on connections and open files.
    package var processLimits = ProcessLimits()
    /// Whether records are read past the kernel's page cache.
    package var directReads = false
    package var autoCompaction = AutoCompaction.off
    /// Bytes that are read to look for damage at most, on average; 0: none (`Scrubber`).
    package var scrubBytesPerSecond = 16 << 20
    /// From the beginning of one look at everything to that of the next; etcd's `--corrupt-check-time`.
    package var scrubInterval: Duration = .seconds(24 * 3_600)
    package static let scrubIntervalMin: Duration = .seconds(1)
    /// What a request may take beside two election timeouts; etcd's.
    var requestPatience: Duration = .seconds(5)
    /// For how long a reading thread goes through a long read (`ReadCoordinator.scan`).
    var scanNanoseconds = NodeLimits.scanNanoseconds
    /// How often a quiet watcher that asked for it is told how far it has come; etcd's
    /// `--watch-progress-notify-interval`.
    package var watchProgressInterval: Duration = .seconds(600)
    /// What a request of `spine.v1.Records` may hold.
    package var recordLimits = RecordLimits()
    /// Keys of keyspace `fhir` that only the FHIR layer may put (`resourceWriteRefusal`).
    package var isResourceKey: @Sendable ([UInt8]) -> Bool = { _ in false }
    /// `--max-record-bytes`: above it a log entry has no room for a record's terms.
    package static let recordBytesMax = 24 << 20
    /// etcd's `minWatchProgressInterval`.
    package static let watchProgressIntervalMin: Duration = .milliseconds(100)

    var engineSettings: RocksDBSettings {
        var settings = RocksDBSettings()
        settings.cacheBytes = cacheBytes
        settings.memtableBytes = memtableBytes ?? min(max(cacheBytes / 64, 64 << 20), 256 << 20)
        // One more flushes.
        settings.backgroundJobs = pools.compaction + 1
        settings.directReads = directReads
        settings.openFilesMax = processLimits.descriptors.tableFiles
        settings.routineDeletionPrefixes = Set(Table.withRoutineDeletions.map(\.rawValue))
        return settings
    }

    /// Checks the flags against each other.
    ///
    /// - Parameters:
    ///   - advertiseClientURLs, initialAdvertisePeerURLs: nil: those that are listened on.
    ///   - initialCluster: `name=url,name=url`; a name may come more than once, as in etcd. Empty: this node
    ///     alone.
    ///   - heartbeatMilliseconds, electionMilliseconds: as etcd, the second at least five times the
    ///     first and at most 50,000.
    package init(
        name: String, dataDirectory: String, listenClientURLs: String, advertiseClientURLs: String?,
        listenPeerURLs: String, initialAdvertisePeerURLs: String?, initialCluster: String,
        clusterState: String, clusterToken: String, zone: String, heartbeatMilliseconds: Int,
        electionMilliseconds: Int
    ) throws(ConfigurationError) {
        self.name = name
        self.dataDirectory = dataDirectory.isEmpty ? "\(name).spine" : dataDirectory
        self.zone = zone
        self.clusterToken = clusterToken
        self.listenClientURLs = try HostPort.listWithSockets(
            listenClientURLs, flag: "--listen-client-urls")
        self.advertiseClientURLs = try Self.advertised(
            advertiseClientURLs, flag: "--advertise-client-urls", listening: self.listenClientURLs,
            allowsSockets: true)
        self.listenPeerURLs = try HostPort.list(listenPeerURLs, flag: "--listen-peer-urls")
        self.initialAdvertisePeerURLs = try Self.advertised(
            initialAdvertisePeerURLs, flag: "--initial-advertise-peer-urls",
            listening: self.listenPeerURLs
        ).sorted()

        switch clusterState {
        case "new": joinsExisting = false
        case "existing": joinsExisting = true
        default:
            throw ConfigurationError(
                "--initial-cluster-state: \(clusterState) must be \"new\" or \"existing\"")
        }

        var members = initialCluster.isEmpty ? [name: self.initialAdvertisePeerURLs] : [:]
        for part in initialCluster.split(separator: ",") {
            // Members that have not started have no name, and "etcdctl member add" prints them so.
            guard let equals = part.firstIndex(of: "="), joinsExisting || equals != part.startIndex
            else {
                throw ConfigurationError(
                    "--initial-cluster: \(part) must be NAME=http://HOST:PORT or NAME=https://HOST:PORT"
                )
            }
            let url = try HostPort(
                url: String(part[part.index(after: equals)...]), flag: "--initial-cluster")
            members[String(part[..<equals]), default: []].append(url)
        }
        self.initialCluster = members.map {
            InitialMember(name: $0.key, peerURLs: $0.value.sorted())
        }.sorted { $0.name < $1.name }

        guard let own = members[name] else {
            throw ConfigurationError(
                "--initial-cluster: no member is named \(name); it must list this node's --name")
        }
        guard own.sorted() == self.initialAdvertisePeerURLs else {
            throw ConfigurationError(
                "--initial-cluster has \(own.map(\.description).joined(separator: ",")) for \(name) "
                    + "but --initial-advertise-peer-urls is "
                    + self.initialAdvertisePeerURLs.map(\.description).joined(separator: ","))
        }
        let all = members.values.flatMap { $0 }
        guard Set(all).count == all.count else {
            throw ConfigurationError("--initial-cluster: two members have the same peer URL")
        }
        guard members.count <= Self.membersMax || joinsExisting else {
            throw ConfigurationError(
                "--initial-cluster: \(members.count) members exceed the limit of \(Self.membersMax) voters"
            )
        }

        guard heartbeatMilliseconds > 0, electionMilliseconds > 0 else {
            throw ConfigurationError(
                "--heartbeat-interval and --election-timeout must be positive numbers of milliseconds"
            )
        }
        guard heartbeatMilliseconds <= 50_000, electionMilliseconds >= 5 * heartbeatMilliseconds
        else {
            throw ConfigurationError(
                "--election-timeout [\(electionMilliseconds)ms] must be at least 5 times "
                    + "--heartbeat-interval [\(heartbeatMilliseconds)ms]")
        }
        guard electionMilliseconds <= 50_000 else {
            throw ConfigurationError(
                "--election-timeout [\(electionMilliseconds)ms] is too long, and should be set less "
                    + "than 50000ms")
        }
        heartbeatInterval = .milliseconds(heartbeatMilliseconds)
        electionTimeout = .milliseconds(electionMilliseconds)
    }

    private static func advertised(
        _ text: String?, flag: String, listening urls: [HostPort], allowsSockets: Bool = false
    ) throws(ConfigurationError) -> [HostPort] {
        if let text, allowsSockets { return try HostPort.listWithSockets(text, flag: flag) }
        if let text { return try HostPort.list(text, flag: flag) }
        if let url = urls.first(where: \.isEveryAddress) {
            throw ConfigurationError(
                "\(flag) is required: this node listens on the wildcard address \(url), so "
                    + "give the address at which others reach it")
        }
        // Other machines cannot reach a Unix socket.
        let remote = urls.filter { $0.socketPath == nil }
        return remote.isEmpty ? urls : remote
    }

    /// The addresses that are bound for `listenClientURLs` and `listenPeerURLs`.
    package var clientListeners: [HostPort] { HostPort.listeners(for: listenClientURLs) }
    package var peerListeners: [HostPort] { HostPort.listeners(for: listenPeerURLs) }

    /// Voters of a cluster: more add cost to each write and no safety that zones give.
    package static let membersMax = 9

    /// As many as the log holds, less those of the keyspaces.
    package static let idleGroupsMax = 50_000

    /// Made from what every member is started with alike, so that they agree on it.
    package var clusterID: ClusterID {
        var hash = StableHash()
        hash.add("cluster")
        hash.add(clusterToken)
        for member in initialCluster {
            hash.add(member.name)
            for url in member.peerURLs { hash.add(url.description) }
        }
        if idleGroups > 0 { hash.add("idle groups \(idleGroups)") }
        return ClusterID(hash.value)
    }

    package func nodeID(of member: InitialMember) -> NodeID {
        var hash = StableHash()
        hash.add("member")
        hash.add(clusterToken)
        hash.add(member.name)
        for url in member.peerURLs { hash.add(url.description) }
        return NodeID(hash.value)
    }

    package var ownMember: InitialMember {
        guard let own = initialCluster.first(where: { $0.name == name }) else {
            preconditionFailure("initial cluster without \(name)")
        }
        return own
    }
    package var ownID: NodeID { nodeID(of: ownMember) }
}
