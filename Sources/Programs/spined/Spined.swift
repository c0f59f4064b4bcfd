import AccessControl
import AdminAPI
import ArgumentParser
import EtcdAPI
import FHIRCore
import FHIRAPI
import FHIRDatabase
import FHIRServer
import Foundation
import Glibc
import Logging
import Migrations
import NIOCore
import NIOPosix
import NodeRuntime
import OutgoingHTTP
import Primitives
import ProductVersion
import RPC
import RecordModel
import ResourceLimits
import StoreAPI
import Telemetry
import TransportSecurity

/// The daemon: reads the flags, opens the node, puts the services on it, and stops in order on
/// SIGTERM or SIGINT.
@main
struct Spined: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "spined",
        abstract:
            "Run one node of a Spine record store. Flags and ports match etcd's wherever they mean the same.",
        discussion: """
            Examples:
              spined --data-dir data
              spined --config-file /etc/spine/spined.yaml
            """,
        version:
            "spined \(ProductVersion.number) (commit \(ProductVersion.commit)) (etcd API \(EtcdService.version))"
    )

    @Option(
        help: "A YAML file whose keys are these flags. Flags and ETCD_ variables override it.")
    var configFile = ""
    @Option(help: "Human-readable name of this member.")
    var name = "default"
    @Option(help: "Path to the data directory. (default: NAME.spine)")
    var dataDir = ""
    @Option(
        help:
            "Comma-separated URLs to listen on for clients (gRPC and HTTP/1.1); unix://PATH for a Unix socket."
    )
    var listenClientUrls = "http://localhost:2379"
    @Option(
        help:
            """
            Comma-separated extra URLs to listen on for /metrics and health checks. An \
            http:// URL is clear text even with --cert-file.
            """
    )
    var listenMetricsUrls = ""
    @Option(
        help:
            "Comma-separated URLs that are advertised to clients. (default: those of --listen-client-urls)"
    )
    var advertiseClientUrls: String?
    @Option(help: "Comma-separated URLs to listen on for the other members.")
    var listenPeerUrls = "http://localhost:2380"
    @Option(
        help:
            "Comma-separated URLs that are advertised to the other members. (default: those of --listen-peer-urls)"
    )
    var initialAdvertisePeerUrls: String?
    @Option(
        help:
            "The members of the cluster at its first start, as NAME=URL,NAME=URL. (default: only this node)"
    )
    var initialCluster = ""
    @Option(
        help:
            "\"new\" creates a cluster, and \"existing\" joins one that has added this member. Ignored once the node has data."
    )
    var initialClusterState = "new"
    @Option(
        help: "A token that the cluster ID is derived from. Use a different one for each cluster.")
    var initialClusterToken = "etcd-cluster"
    @Option(help: "Milliseconds between a leader's heartbeats.")
    var heartbeatInterval = 100
    @Option(help: "Milliseconds without a leader before a member starts an election.")
    var electionTimeout = 1000
    @Option(
        help:
            """
            Enable leader leases, which serve reads without contacting a quorum, assuming at \
            most this clock drift in parts per million. With more drift, reads may be stale. \
            Use the same value on all members. 0 disables leader leases.
            """
    )
    var leaderLeaseDriftPpm = 0
    @Option(help: "This node's availability zone.")
    var zone = ""
    @Option(
        help:
            """
            For benchmarks: the number of extra, empty Raft groups, to measure the cost of \
            idle groups. Give all members the same value from their first start.
            """
    )
    var measureIdleGroups = 0
    @Option(
        help:
            "Interval of progress notifications to idle watchers that request them, such as 10m or 500ms."
    )
    var watchProgressNotifyInterval = "10m"
    @Option(
        help:
            "Maximum size of a record's value in spine.v1.Records, in bytes. etcd's API is limited by --max-request-bytes."
    )
    var maxRecordBytes = RecordLimits().valueBytesMax
    @Option(
        help:
            """
            Bytes of Raft log to keep for lagging members; a member that is further behind \
            gets a snapshot. Up to four times as much is kept while a running member needs it, \
            and more while one fetches a snapshot.
            """
    )
    var logBytesKept = 512 << 20
    @Option(
        help:
            "Comma-separated URLs to listen on for FHIR; empty serves none. (default: port 8080 of localhost, https:// with --cert-file)"
    )
    var listenFhirUrls: String?
    @Flag(
        help:
            "Keep the data of a quarantined member for an operator, instead of deleting it and rejoining."
    )
    var noSelfRebuild = false
    @Option(
        help:
            "How long to keep serving after SIGTERM or SIGINT while health checks fail, so that load balancers move clients away; such as 15s. A second signal ends the delay."
    )
    var shutdownDelay = "0s"
    @OptionGroup var log: LogOptions
    @OptionGroup var telemetry: TelemetryOptions
    @OptionGroup var safety: SafetyOptions
    @OptionGroup var accessOptions: AccessOptions
    @OptionGroup var console: ConsoleOptions
    @OptionGroup var origins: OriginOptions
    @OptionGroup var limits: LimitOptions
    @OptionGroup var machine: MachineOptions
    @OptionGroup var encryption: EncryptionOptions
    @OptionGroup var fhirOptions: FHIROptions
    @OptionGroup var clientSecurity: ClientSecurityOptions
    @OptionGroup var peerSecurity: PeerSecurityOptions

    func run() async throws {
        let signals = await StopSignals()
        // RocksDB creates its files with 0644 and its directories with 0755.
        umask(0o077)
        NodeConfiguration.raiseDescriptorLimit()
        let pools = try machine.pools()
        // The FHIR port uses SwiftNIO's shared loops, whose number can be set only before their first use.
        NIOSingletons.groupLoopCountSuggestion = pools.fhirLoops
        let logger = log.makeLogger()
        OutgoingClient.log(to: logger)
        if !Allocator.returnMemoryAtRest() {
            logger.warning(
                "failed to enable jemalloc's background threads; freed memory returns to the system late"
            )
        }
        while try await serve(until: signals, pools: pools, logger: logger) {}
    }

    /// - Returns: whether the member has stopped to rejoin under a new ID.
    private func serve(until signals: StopSignals, pools: PoolSizes, logger: Logger) async throws
        -> Bool
    {
        var configuration = try NodeConfiguration(
            name: name, dataDirectory: dataDir, listenClientURLs: listenClientUrls,
            advertiseClientURLs: advertiseClientUrls, listenPeerURLs: listenPeerUrls,
            initialAdvertisePeerURLs: initialAdvertisePeerUrls,
            initialCluster: initialCluster, clusterState: initialClusterState,
            clusterToken: initialClusterToken, zone: zone,
            heartbeatMilliseconds: heartbeatInterval, electionMilliseconds: electionTimeout)
        try check(
            "--measure-idle-groups", measureIdleGroups, in: 0...NodeConfiguration.idleGroupsMax)
        configuration.idleGroups = measureIdleGroups
        configuration.rebuildsItself = !noSelfRebuild
        configuration.isResourceKey = { ResourceKey($0) != nil }
        try check(
            "--leader-lease-drift-ppm", leaderLeaseDriftPpm,
            in: NodeConfiguration.leaseDriftPPMRange)
        configuration.leaseDriftPPM = leaderLeaseDriftPpm
        try check("--max-record-bytes", maxRecordBytes, in: 1...NodeConfiguration.recordBytesMax)
        configuration.recordLimits.valueBytesMax = maxRecordBytes
        guard let interval = GoDuration.parse(watchProgressNotifyInterval) else {
            throw ConfigurationError(
                "--watch-progress-notify-interval: \"\(watchProgressNotifyInterval)\" must be "
                    + "a duration such as 10m, 90s or 500ms")
        }
        // A shorter one is taken as the shortest, as in etcd.
        configuration.watchProgressInterval = max(
            interval, NodeConfiguration.watchProgressIntervalMin)
        configuration.isInsecure = safety.insecure
        configuration.peerSecurity = try peerSecurity.flags(sharing: clientSecurity).peers(
            of: configuration, logger: logger)
        try check("--log-bytes-kept", logBytesKept, in: NodeConfiguration.logBytesKeptRange)
        configuration.logBytesKept = logBytesKept
        let readiness = try Readiness(shutdownDelay: shutdownDelay)
        try limits.apply(to: &configuration)
        let documents = try limits.documentSchedule(configuration, logger: logger)
        try machine.applyMemory(to: &configuration, logger: logger)
        configuration.pools = pools
        let keyReloads = try await encryption.apply(to: &configuration)
        let isSecure = !clientSecurity.certFile.isEmpty
        let listenFhirUrls =
            listenFhirUrls ?? "\(isSecure ? "https" : "http")://localhost:8080"
        let fhirURLs =
            listenFhirUrls.isEmpty
            ? [] : try Self.listeners(listenFhirUrls, flag: "--listen-fhir-urls")

        func security(
            _ protocols: [String]
        ) throws(ConfigurationError) -> ServerSecurity? {
            try clientSecurity.flags.server(
                for: configuration.listenClientURLs + fhirURLs,
                flag: "--listen-client-urls and --listen-fhir-urls", protocols: protocols,
                logger: logger)
        }
        let metricsURLs =
            listenMetricsUrls.isEmpty
            ? [] : try Self.listeners(listenMetricsUrls, flag: "--listen-metrics-urls")
        if let secure = metricsURLs.first(where: \.isSecure), !isSecure {
            throw ConfigurationError(
                "--listen-metrics-urls: \(secure) needs --cert-file and --key-file")
        }
        // Who offers both is no gRPC client: curl, Prometheus and browsers find /health and the gateway where
        // they are served.
        let clientPort = try security(["http/1.1", "h2"])
        let fhirPort = try security(["http/1.1", "h2"])
        let verifier = try fhirOptions.makeVerifier(logger: logger)
        let (monitor, requestLog, exporter) = try telemetry.make(
            resource: [
                "service.name": "spined", "service.instance.id": name,
                "cloud.availability_zone": zone,
            ].filter { !$0.value.isEmpty }, logger: logger)

        let eventLoops = MultiThreadedEventLoopGroup(numberOfThreads: pools.grpcLoops)
        let peerLoops = MultiThreadedEventLoopGroup(numberOfThreads: pools.peerLoops)
        let listeners = [
            ("--listen-peer-urls", configuration.peerListeners),
            ("--listen-client-urls", configuration.clientListeners),
            ("--listen-metrics-urls", metricsURLs), ("--listen-fhir-urls", fhirURLs),
        ]
        try PortCheck.run(listeners.flatMap { flag, urls in urls.map { (flag: flag, url: $0) } })
        configuration.setProcessLimits(
            requestMemoryBytes: limits.requestMemoryBytes, memoryBytes: try machine.memory(),
            metricsListeners: metricsURLs.count, fhirListeners: fhirURLs.count,
            logger: logger)
        let isJoining =
            configuration.joinsExisting || RejoinMark.exists(in: configuration.dataDirectory)
        let manager = ServiceManager(logger: logger)
        manager.starting("Opening the data directory")
        let upgrade = UpgradeCheck(
            isInsecure: safety.insecure, isSandbox: safety.sandbox, fhirListeners: fhirURLs,
            verifiesClients: !clientSecurity.trustedCaFile.isEmpty,
            hasIssuer: verifier != nil, epsBase: fhirOptions.epsBase)
        try Migration.run(configuration, check: upgrade, logger: logger)
        let joining = try await ClusterJoining.run(
            configuration, eventLoops: eventLoops, logger: logger)
        let (raise, format, directory) = (signals.raise, log.format, configuration.dataDirectory)
        let node = try Node.open(
            configuration, joining: joining, eventLoops: eventLoops, peerLoops: peerLoops,
            logger: logger,
            removed: { why in
                format.say("stopping: \(why)", level: .notice)
                // systemd would end a service that has said that it is stopping.
                if !RejoinMark.exists(in: directory) { manager.stopping(why) }
                raise()
            }
        ) { why in
            // Not a clean stop: what could not be written must not be flushed either.
            format.say("stopping: \(why)", level: .critical)
            _exit(1)
        }
        try node.requireKey()
        try await node.start()
        let reloading = keyReloads?.deliver(to: node)
        defer { reloading?.cancel() }
        if !fhirURLs.isEmpty { node.pools.add(MultiThreadedEventLoopGroup.singleton, as: "fhir") }
        node.addCertificateMetrics(client: clientPort)
        node.addMetrics { [flags = safety.metrics] in OutgoingClient.metrics() + flags }
        node.addMetrics {
            MetricLine.text([requestLog.metric, exporter?.metric].compactMap(\.self))
        }
        let exporting = Task { await exporter?.run() }
        let stop = signals.first { signal in
            // A member that was removed cannot serve, so it stops without the delay.
            if signal != 0 {
                manager.stopping("Stopping", after: readiness.shutdownDelay)
                await readiness.shutDown(until: signals, logger: logger)
            }
            node.stopWaiting()
        }
        let store = NodeStore(node)
        let status = try await StatusListeners.start(
            node: node, store: store, urls: metricsURLs, security: clientPort,
            readiness: readiness, eventLoops: eventLoops, logger: logger)
        func finish() async throws -> Bool {
            await status.stop()
            await node.stop()
            exporting.cancel()
            await exporting.value
            await exporter?.flush()
            try await peerLoops.shutdownGracefully()
            try await eventLoops.shutdownGracefully()
            return await stop.value == 0 && RejoinMark.exists(in: directory)
        }
        let started: AccessController? = try await manager.catchingUp(isJoining: isJoining) {
            await node.caughtUp()
            do { try node.requireKey() } catch {
                // The stop flushes the setting, so that the next start is refused before it replicates.
                await node.stop()
                throw error
            }
            return try await accessOptions.start(
                node: node, store: store, verifiesClients: !clientSecurity.trustedCaFile.isEmpty,
                hasIssuer: verifier != nil, logger: logger)
        }
        guard let access = started else { return try await finish() }
        let follower = await SettingsFollower(
            store: store, flags: fhirOptions.flags(isEncrypted: configuration.encryption != nil),
            logger: logger, check: FHIROptions.check
        ) { [isSandbox = safety.sandbox] in
            if !isSandbox { try FHIROptions.admitSignaturesFrom($0, $1) }
            try RevocationFiles.admit($0, $1)
            try DocumentSettings.admit($0, $1)
        }
        let revocations = await RevocationWatcher(store: store, follower: follower, logger: logger)
        let watching = Task { await revocations.run() }
        defer { watching.cancel() }
        node.addMetrics { follower.metrics() + revocations.metrics() }
        let update: @Sendable (ClusterSettings) -> SettingsUpdates.Update = {
            [fhirOptions, origins, isSandbox = safety.sandbox] used in
            revocations.settingsChanged.notify()
            let documents = DocumentSettings(used, cluster: store, logger: logger)
            return fhirOptions.update(
                to: used, isSandbox: isSandbox, signatures: revocations.signatures,
                documents: documents
            ) {
                origins.policy(node, access: access, fhirURLs: fhirURLs, fhirBaseURL: $0)
            }
        }
        var fhirSettings = fhirOptions.settings
        fhirSettings.database.isSandbox = safety.sandbox
        let releases = ReleaseFollower(
            ReleaseRecords(store: store) { node.forwarding.client(of: $0, isLasting: false) },
            directory: "\(configuration.dataDirectory)/terminology", logger: logger)
        let loading = Task { await releases.run() }
        defer { loading.cancel() }
        node.addMetrics { releases.metrics() }
        fhirSettings.database.releases = releases
        update(follower.used)(&fhirSettings)
        fhirSettings.updates.areConfirmed = false
        fhirSettings.memory = node.configuration.processLimits.memory
        fhirSettings.monitor = monitor
        fhirSettings.isShuttingDown = { readiness.isShuttingDown }
        let recorder = TrafficRecorder(store: store) { [metrics = fhirSettings.metrics] in
            TrafficRecorder.Totals(
                keyValue: store.keyValueDurations, fhir: metrics.durations,
                fhirFailures: metrics.failures)
        }
        let clients = try await ClientListeners.start(
            node: node, store: store, access: access, urls: configuration.clientListeners,
            fhirURLs: fhirURLs, security: clientPort, origins: fhirSettings.origins,
            console: console.settings(fhir: fhirSettings, verifier: verifier), verifier: verifier,
            recorder: recorder, readiness: readiness, monitor: monitor,
            fhir: fhirSettings, follower: follower, documents: documents, eventLoops: eventLoops,
            logger: logger)
        let fhir = try await FHIRListeners.start(
            node: node, store: store, access: access, verifier: verifier, urls: fhirURLs,
            settings: fhirSettings, follower: follower, update: update,
            security: fhirPort, logger: logger)
        readiness.clientsAreServed { [servers = clients.servers] in
            for server in servers { server.announceShutdown() }
        }
        manager.ready("Serving clients as member \(node.id) (\(name))")
        logger.info(
            "serving",
            metadata: [
                "member": "\(node.id)", "cluster": "\(node.cluster)", "name": "\(name)",
                "zone": "\(zone)", "clients": "\(listenClientUrls)", "fhir": "\(listenFhirUrls)",
            ])

        let signal = await stop.value
        logger.info("stopping", metadata: ["signal": "\(signal)"])
        await node.handOverLeadership()
        await fhir.stop()
        await clients.stop()
        await access.stop()
        return try await finish()
    }

    private static func listeners(_ urls: String, flag: String) throws -> [HostPort] {
        HostPort.listeners(for: try HostPort.listWithSockets(urls, flag: flag))
    }
}
