import AccessControl
import AdminAPI
import BearerTokens
import EtcdAPI
import FHIRAPI
import FHIRDatabase
import FHIRServer
import Logging
import NIOPosix
import NodeRuntime
import RPC
import RecordModel
import RecordsAPI
import ResourceLimits
import Routing
import StoreAPI
import Telemetry
import TransportSecurity
import WebConsole

/// The client port: etcd's services and recovery over gRPC, and the status pages over HTTP/1.1.
struct ClientListeners {
    let servers: [RPCServer]
    /// Serves this process alone: what JSON requests, locks and elections are made of.
    private let inner: RPCServer
    /// Serves the calls that other members forward over the peer port.
    private let forwarded: RPCServer
    private let local: LocalClient
    private let recovery: RecoveryService
    private let exports: RecoveryService
    private let backups: Task<Void, Never>
    private let node: Node

    /// - Parameter direct: the store without access control, for the public HTTP routes and the node's own work.
    static func start(
        node: Node, store direct: any Store, access: AccessController, urls: [HostPort],
        fhirURLs: [HostPort], security: ServerSecurity?, origins: OriginPolicy,
        console: ConsoleSettings?, verifier: BearerVerifier?,
        recorder: TrafficRecorder, readiness: Readiness, monitor: RequestMonitor?,
        fhir: FHIRServerSettings, follower: SettingsFollower,
        documents: DocumentKeeper.Schedule, eventLoops: MultiThreadedEventLoopGroup,
        logger: Logger
    ) async throws -> ClientListeners {
        let store = SecuredStore(access)
        var archive = ArchiveClient(store: direct) {
            node.forwarding.client(of: $0, isLasting: false)
        }
        archive.settings = { follower.forBackup }
        var recovery = RecoveryService(store: store, archive: archive, logger: logger)
        recovery.isEncrypted = { follower.used.isEncrypted || follower.forBackup.isEncrypted }
        // Its callers are members, each of which has its own limit.
        let exports = RecoveryService(store: direct, streamsMax: .max, logger: logger)
        let scheduler = BackupScheduler(store: direct, archive: archive, logger: logger) {
            node.restoreProgress(of: $0)
        }
        let auditArchiver = AuditArchiver(store: direct, access: access, logger: logger)
        let keeper = DocumentKeeper(archive: archive, schedule: documents, logger: logger)
        node.addMetrics { scheduler.metrics() + auditArchiver.metrics() + keeper.metrics() }
        node.addMetrics { scheduler.standbyMetrics() }
        node.addMetrics { access.baseMetrics(created: node.createdKeyspaces) }
        let balancing = BalancingService(store: direct, usage: node.usage) {
            node.forwarding.client(of: $0, isLasting: false)
        }
        let resharder = Resharder(
            store: direct, connections: { node.forwarding.client(of: $0, isLasting: false) },
            balancing: balancing, backups: scheduler, decisions: node.decisions, logger: logger)
        let settler = TransactionSettler(
            store: direct, connections: { node.forwarding.client(of: $0, isLasting: false) },
            unsettled: { node.unsettledGroups }, logger: logger)
        node.addMetrics { settler.metrics() }
        node.reachLockQueues { request, group, leader in
            await KeyspaceGroups.send(request, for: group, to: leader, store: direct) {
                node.forwarding.client(of: $0, isLasting: false)
            }
        }
        let traffic = TrafficService(store: direct, recorder: recorder) {
            node.forwarding.client(of: $0, isLasting: false)
        }
        let capacity = CapacityService(store: store, balancing: balancing)
        let keyspaces = KeyspacesService(store: store, backups: scheduler)
        let shards = ShardsService(store: store, resharder: resharder) { map in
            KeyspaceGroups(map, store: direct) { node.forwarding.client(of: $0, isLasting: false) }
        }
        let reconcile = ReconcileService(
            store: direct, access: access, settings: fhir,
            connections: { node.forwarding.client(of: $0, isLasting: false) },
            bases: { FHIRListeners.forwarded.bases })
        let fhirPorts = FHIRPortsService(
            store: store,
            listeners: fhirURLs.filter { $0.socketPath == nil }.map {
                (host: $0.host, port: $0.port, isSecure: $0.isSecure)
            }, clientHosts: urls.filter { $0.socketPath == nil }.map(\.host))
        let local = LocalClient(limits: node.configuration.storeLimits)
        let services = [
            AuthService(access).methods, AccessService(access).methods,
            EtcdService(store: store).methods, recovery.methods,
            RecordsService(
                store: store,
                coordinator: WriteCoordinator(store: direct, connections: node.forwarding.client)
            ).methods,
            ZoneService(store: store).methods, LockService(client: local).methods,
            ElectionService(client: local).methods, UpgradeService(store: store).methods,
            ClockService(store: store).methods, MembersService(store: store).methods,
            capacity.methods, fhirPorts.methods,
            SettingsService(
                access: access, follower: follower, archive: archive,
                checks: (fhir.validation.rawValue, fhir.checksReferences)
            ).methods,
            BackupService(store: store, scheduler: scheduler).methods,
            reconcile.methods,
            keyspaces.methods, shards.methods,
            TransferService(store: store).methods,
        ]
        let served: [String: RPCMethod] = services.reduce([:]) {
            $0.merging($1) { first, _ in first }
        }
        let own = try access.guarded(
            served.merging(try ReflectionService(paths: served.keys).methods) { $1 },
            verifier: verifier?.forRecords)
        let methods = KeyspaceRouter(store: direct, connections: node.forwarding.client)
            .routing(
                own)
        var settings = node.configuration.serverSettings
        // A row of a recovery point holds one version of one record, whatever its size.
        settings.requestBytesMax = RequestLimits.requestBytes
        // A request of the largest size in base64, and what is around it.
        settings.http1BodyBytesMax = node.configuration.requestBytesMax * 3 / 2 + (2 << 20)
        settings.monitor = monitor.map { CallMonitor($0, store: direct, startsTraces: true) }
        settings.refusal = { origins.objection(to: $0).map(RPCStatus.init) }
        var innerSettings = LocalClient.serverSettings
        innerSettings.monitor = settings.monitor
        innerSettings.memory = settings.memory
        innerSettings.enforcesMemoryBudget = false
        let inner = RPCServer(
            settings: innerSettings, methods: methods, group: eventLoops,
            logger: logger)
        local.connect(to: inner)
        // Each of its connections carries many clients, and names them as the gateway does.
        var forwardedSettings = LocalClient.serverSettings
        (forwardedSettings.memory, forwardedSettings.requestBytesMax) = (
            settings.memory, settings.requestBytesMax
        )
        forwardedSettings.concurrentStreamsMax = ForwardingLinks.callsMax
        forwardedSettings.monitor = monitor.map {
            CallMonitor($0, store: direct, startsTraces: false)
        }
        let trusted = KeyspaceRouter.trustedMethods(of: RecordsService(store: direct))
            .merging(TransferService(store: direct).trustedMethods) { $1 }
            .merging(GroupService(store: direct).trustedMethods) { $1 }
            .merging(reconcile.trustedMethods) { $1 }
            .merging(ReleaseRecords.trustedMethods(direct)) { $1 }
        let pages = HTTPStatusService(store: direct, servesClients: { !readiness.isStarting })
        let measurements = balancing.methods.merging(traffic.methods) { $1 }
            .merging(PeerChannel.methods(serving: pages.handler)) { $1 }
        let forwarded = RPCServer(
            settings: forwardedSettings,
            methods: KeyspaceRouter(store: direct, connections: nil).routing(
                own.merging(trusted) { $1 }
            ).merging(
                exports.archiveMethods(of: scheduler)
            ) { $1 }.merging(FHIRListeners.forwarded.methods) { $1 }
                .merging(measurements) { $1 }.merging(access.auditReplicas.methods) { $1 },
            gates: store.gates, group: eventLoops, logger: logger)
        node.forwarding.serve(with: forwarded)
        let status = HTTPStatusService(
            store: direct, gateway: JSONGateway(client: local, origins: origins), origins: origins,
            servesClients: { !readiness.isStarting }, isShuttingDown: { readiness.isShuttingDown })
        let sources = ConsoleSources(
            keyspaces: keyspaces, shards: shards, capacity: capacity, traffic: traffic,
            backups: scheduler, connections: { node.forwarding.client(of: $0, isLasting: false) },
            bases: { FHIRListeners.forwarded.bases })
        let http1 = ConsoleService(console, access: access, sources: sources)
            .handler(before: status.handler)
        var servers: [RPCServer] = []
        for url in urls {
            let server = RPCServer(
                settings: settings, methods: methods, gates: store.gates, http1: http1,
                security: url.isSecure ? security : nil,
                limiter: node.configuration.processLimits.makeLimiter(.client, logger: logger),
                isReady: { status.shouldGetClients },
                group: eventLoops, logger: logger)
            try await server.listen(at: url, flag: "--listen-client-urls")
            servers.append(server)
        }
        node.clientsAreServed(by: servers)
        return ClientListeners(
            servers: servers, inner: inner, forwarded: forwarded, local: local, recovery: recovery,
            exports: exports,
            backups: Task {
                async let audit: Void = auditArchiver.run()
                async let polls: Void = balancing.run()
                async let splits: Void = resharder.run()
                async let recording: Void = recorder.run()
                async let settling: Void = settler.run()
                async let keeping: Void = keeper.run()
                await scheduler.run()
                _ = await (audit, polls, splits, recording, settling, keeping)
            }, node: node)
    }

    func stop() async {
        backups.cancel()
        node.endWatches()
        async let forwardedCalls: Void = forwarded.stop(within: .seconds(2))
        for server in servers { await server.stop(within: .seconds(2)) }
        await forwardedCalls
        // After those whose calls it serves: whoever waited for a lock still gives up its place.
        await local.close()
        await inner.stop(within: .seconds(1))
        await node.forwarding.close()
        await recovery.drained()
        await exports.drained()
        await backups.value
        node.clientsAreServed(by: [])
    }
}
