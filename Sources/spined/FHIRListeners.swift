import FHIRAPI
import FHIRServer
import Logging
import NodeRuntime
import ResourceLimits
import StoreAPI
import TransportSecurity

/// The FHIR port, on the node in this process.
struct FHIRListeners {
    private let servers: [FHIRHTTPServer]

    static func start(
        node: Node, store: any Store, urls: [HostPort], security: ServerSecurity?, logger: Logger
    ) async throws -> FHIRListeners {
        var servers: [FHIRHTTPServer] = []
        for url in urls {
            var settings = FHIRServerSettings(
                host: url.host, port: url.port, security: url.isSecure ? security : nil)
            settings.memory = node.configuration.processLimits.memory
            settings.limiter = node.configuration.processLimits.makeLimiter(.fhir, logger: logger)
            let server = FHIRHTTPServer(
                service: StoreRecordService(store: store), settings: settings, logger: logger)
            do {
                _ = try await server.start()
            } catch {
                throw ConfigurationError(
                    "--listen-fhir-urls: cannot listen on \(url): \(ErrorText.describe(error)); is another process "
                        + "using the port?")
            }
            servers.append(server)
        }
        return FHIRListeners(servers: servers)
    }

    func stop() async {
        for server in servers { await server.stop() }
    }
}
