import AccessControl
import AdminAPI
import BearerTokens
import FHIRAPI
import FHIRDatabase
import FHIRSearch
import FHIRServer
import Logging
import NHSAPI
import NHSRecords
import NodeRuntime
import Primitives
import RecordModel
import ResourceLimits
import StoreAPI
import TransportSecurity
import WireProtocol

/// The FHIR port, on the node in this process.
struct FHIRListeners {
    /// The peer port has this service from the start, and refuses its calls while the FHIR layer is not running.
    static let forwarded = ForwardedRequests()

    private let servers: [FHIRHTTPServer]
    /// Runs even without a listener, because any member may lead a keyspace.
    private let background: Task<Void, Never>

    /// - Parameter store: without access control, for the background work.
    static func start(
        node: Node, store: any Store, access: AccessController, verifier: BearerVerifier?,
        urls: [HostPort], settings given: FHIRServerSettings, follower: SettingsFollower,
        update: @escaping @Sendable (ClusterSettings) -> SettingsUpdates.Update,
        security: ServerSecurity?, logger: Logger
    ) async throws -> FHIRListeners {
        var member = FHIRBases.Member(
            keyspaces: { node.createdKeyspaces }, revision: { node.placementRevision },
            replica: { node.servingReplica(of: $0) },
            connection: { node.forwarding.client(of: $0, isLasting: false) })
        member.isLeftOut = { follower.notRestored.contains($0) }
        let bases = FHIRBases(
            store: store, access: access, verifier: verifier, member: member,
            work: try work(given, logger: logger))
        node.addMetrics { given.metrics.text(indexes: bases.caches) + (verifier?.metrics() ?? "") }
        if let rules = given.database.rules as? NHSRules {
            node.addMetrics { rules.exceptions.metrics }
        }
        access.auditReplicas.findPatients {
            try await bases.patients(in: $0, matching: $1, given.current)
        }
        follower.probeRecords {
            try await hasRecords(of: $0, in: $1, bases.caller(with: given.current.database))
        }
        let records = StoreRecordService(store: SecuredStore(access), publicStore: store)
        var common = given
        common.bases = bases
        common.beginWrite = { owner, base in
            setting(of: owner).map { follower.beginWrite($0, in: base) } ?? true
        }
        common.endWrite = { setting(of: $0).map(follower.endWrite) }
        var servers: [FHIRHTTPServer] = []
        for url in urls {
            var settings = common
            (settings.host, settings.port, settings.security) = (
                url.host, url.port, url.isSecure ? security : nil
            )
            settings.socketPath = url.socketPath
            settings.limiter = node.configuration.processLimits.makeLimiter(.fhir, logger: logger)
            let server = FHIRHTTPServer(service: records, settings: settings, logger: logger)
            do {
                _ = try await server.start()
            } catch {
                throw ConfigurationError(
                    "--listen-fhir-urls: cannot listen on \(url): \(ErrorText.describe(error)); is another process "
                        + "using the port?")
            }
            try SocketFile.allowGroup(url, flag: "--listen-fhir-urls")
            servers.append(server)
        }
        forwarded.open(records: records, settings: common, bases: bases)
        let directory = OriginDirectory(
            store: store, own: origins(of: urls, node.configuration), updating: given.memberOrigins,
            logger: logger)
        return FHIRListeners(
            servers: servers,
            background: Task {
                async let publishing: Void = directory.run()
                async let watching: Void = RequestArrival.watchForStalls()
                async let reloading: Void? = verifier?.keepKeysCurrent()
                async let following: Void = follower.run { used in
                    given.updates.publish(update(used))
                    bases.restart()
                } confirmed: {
                    given.updates.areConfirmed = true
                }
                await bases.run()
                _ = await (publishing, watching, reloading, following)
            })
    }

    private static let services: [ClusterSettings.Name: RecordOwner] = [
        .pdsBase: NHSService.pds, .nrlBase: NHSService.nrl, .epsBase: NHSService.eps,
        .scrBase: NHSService.scr, .odsBase: NHSService.ods,
    ]

    private static func setting(of owner: RecordOwner) -> ClusterSettings.Name? {
        services.first { $0.value == owner }?.key
    }

    private static func hasRecords(
        of setting: ClusterSettings.Name, in base: String, _ db: Database
    ) async throws -> Bool {
        guard let owner = services[setting] else { return false }
        // A Bundle is EPS's only through one of its Tasks.
        let prefixes: [Bytes] =
            setting == .odsBase
            ? [OrganisationList.headPrefix]
            : owner.prefixes.filter { $0 != "Bundle/" }.map { Bytes($0.utf8) }
        do { return try await db.hasRecords(of: owner, under: prefixes, inBase: base) } catch {
            throw EtcdError.precondition("\(setting.rawValue): \(error.diagnostics)")
        }
    }

    /// Each listener under its own host, and under the hosts that the member advertises to clients.
    private static func origins(of urls: [HostPort], _ configuration: NodeConfiguration) -> [String]
    {
        let advertised = configuration.advertiseClientURLs.map(\.host)
        let origins = urls.filter { $0.socketPath == nil }.flatMap { url in
            let isWildcard = ["0.0.0.0", "::"].contains(url.host)
            return ((isWildcard ? [] : [url.host]) + advertised).map { host in
                let origin = HostPort(host: host, port: url.port, isSecure: url.isSecure)
                    .description
                let defaultPort = url.isSecure ? ":443" : ":80"
                return origin.hasSuffix(defaultPort)
                    ? String(origin.dropLast(defaultPort.count)) : origin
            }
        }
        return Array(Set(origins))
    }

    /// The indexer and the Subscription dispatcher of a base.
    private static func work(_ common: FHIRServerSettings, logger: Logger)
        throws -> FHIRBases.Work
    {
        let client: HTTPHookClient
        do { client = try HTTPHookClient(settings: common.subscriptions) } catch {
            throw ConfigurationError("--fhir-subscription-trusted-ca-file: \(error)")
        }
        return { base, records in
            while await !common.updates.awaitConfirmation() { if Task.isCancelled { return } }
            var logger = logger
            let name = base.partition.map { "\(base.name).\($0)" } ?? base.name
            if base.name != FHIRBase.builtInName {
                logger[metadataKey: "keyspace"] = "\(name)"
            }
            let settings = common.current.of(base)
            let indexer = FHIRIndexer(records: records, settings: settings.database, logger: logger)
            async let indexing: Void = indexer.run()
            async let publishing: Void = { [logger] in
                await DirectoryBuilder(records: records, settings: settings.database).run(
                    logger: logger)
            }()
            let identities = IdentityBuilder(records: records, settings: settings.database)
            async let recording: Void = { [logger] in await identities.run(logger: logger) }()
            async let witnessing: Void = { [logger] in
                await IdentityWitness.run(
                    records: records, settings: settings.database, logger: logger)
            }()
            let migration = BinaryMigration(records: records, settings: settings.database)
            async let protecting: Void = migration.run(logger: logger)
            let sweeper = RetentionSweeper(
                records: records, settings: settings.database, logger: logger)
            async let sweeping: Void = sweeper.run()
            let keeper = ExceptionKeeper(records: records, settings: settings.database)
            async let keeping: Void = keeper.run { [logger] status in
                logger.warning(
                    "failed to update the lists of prescription exceptions; retrying",
                    metadata: ["status": "\(status)"])
            }
            let monitor = DirectoryMonitor(records: records, settings: settings.database)
            async let monitoring: Void = monitor.run()
            await SubscriptionDispatcher(
                records: records, settings: settings, client: client, logger: logger
            ).run()
            _ = await (
                indexing, publishing, protecting, recording, witnessing, sweeping, keeping,
                monitoring
            )
        }
    }

    func stop() async {
        Self.forwarded.close()
        for server in servers { await server.stop() }
        background.cancel()
    }
}
