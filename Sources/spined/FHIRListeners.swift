import AccessControl
import BearerTokens
import FHIRAPI
import FHIRServer
import Logging
import NodeRuntime
import RecordModel
import ResourceLimits
import StoreAPI
import TransportSecurity

/// The FHIR port, on the node in this process.
struct FHIRListeners {
    private let servers: [FHIRHTTPServer]
    /// Runs even without a listener, because any member may lead the keyspace.
    private let indexer: Task<Void, Never>
    private let subscriptions: Task<Void, Never>

    /// - Parameter store: without access control, for the background work.
    static func start(
        node: Node, store: any Store, access: AccessController, verifier: BearerVerifier?,
        urls: [HostPort], settings common: FHIRServerSettings,
        security: ServerSecurity?, logger: Logger
    ) async throws -> FHIRListeners {
        let dispatcher: SubscriptionDispatcher
        do {
            dispatcher = SubscriptionDispatcher(
                records: StoreRecordService(store: store), settings: common,
                client: try HTTPHookClient(settings: common.subscriptions, logger: logger),
                logger: logger)
        } catch {
            throw ConfigurationError("--fhir-subscription-trusted-ca-file: \(error)")
        }
        node.addMetrics { common.metrics.text(index: common.caches) }
        let gatekeeper = AccessGatekeeper(access: access, verifier: verifier)
        var servers: [FHIRHTTPServer] = []
        let hasReplica = store.location(of: .fhir) == .here
        if !hasReplica {
            logger.notice(
                "a storage member does not serve FHIR, because it has no replica of keyspace fhir")
        }
        for url in urls where hasReplica {
            var settings = common
            (settings.host, settings.port, settings.security) = (
                url.host, url.port, url.isSecure ? security : nil
            )
            settings.socketPath = url.socketPath
            settings.gatekeeper = gatekeeper
            settings.memory = node.configuration.processLimits.memory
            settings.limiter = node.configuration.processLimits.makeLimiter(.fhir, logger: logger)
            let server = FHIRHTTPServer(
                service: StoreRecordService(store: SecuredStore(access), publicStore: store),
                settings: settings, logger: logger)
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
        let indexer = FHIRIndexer(
            records: StoreRecordService(store: store), settings: common, logger: logger)
        return FHIRListeners(
            servers: servers, indexer: Task { await indexer.run() },
            subscriptions: Task { await dispatcher.run() })
    }

    func stop() async {
        indexer.cancel()
        subscriptions.cancel()
        for server in servers { await server.stop() }
    }
}
