import FHIRDatabase
import Hummingbird
import HummingbirdCore
import Logging
import NIOCore
import ResourceLimits
import ServiceLifecycle
import TransportSecurity

/// The HTTP application that serves FHIR at `/fhir`, and at the paths of `settings.bases`.
///
/// - Parameter newID: ids of resources that the server names; each a valid FHIR id, never the same
///   twice.
package func makeFHIRApplication(
    service: any RecordService, settings: FHIRServerSettings, logger: Logger,
    newID: @escaping @Sendable () -> String,
    onServerRunning: @escaping @Sendable (any Channel) async -> Void = { _ in }
) throws -> some ApplicationProtocol {
    let limits = settings.limits
    let responder = FHIRResponder(service, settings: settings, newID: newID)
    let limiter =
        settings.limiter
        ?? ConnectionLimiter(name: "fhir", connectionsMax: limits.connectionsMax, logger: logger)
    return Application(
        responder: responder,
        server: HTTPServerBuilder { responder in
            FHIRChannel(
                http1: HTTP1Channel(
                    responder: responder,
                    configuration: .init(
                        additionalChannelHandlers: [DisconnectMonitor()],
                        idleTimeout: .seconds(Int64(limits.idleTimeoutSeconds)),
                        httpDecoderConfiguration: .init(
                            maxHeaderFieldSize: RequestHead.bytesMax,
                            maxHeaderListSize: RequestHead.bytesMax,
                            maxHeaderFieldCount: RequestHead.fieldsMax))),
                security: settings.security, limiter: limiter, metrics: settings.metrics)
        },
        configuration: ApplicationConfiguration(
            address: settings.socketPath.map { .unixDomainSocket(path: $0) }
                ?? .hostname(settings.host, port: settings.port)),
        onServerRunning: { channel in
            // Fails only when the listener is closed.
            try? await channel.eventLoop.submit { try limiter.attach(toListener: channel) }.get()
            await onServerRunning(channel)
        }, logger: logger)
}

/// The FHIR server as a program runs it: started once, stopped once.
package actor FHIRHTTPServer {
    private enum State {
        case initial
        case running(ServiceGroup, Task<Void, any Error>)
        case stopped
    }

    private let service: any RecordService
    private let settings: FHIRServerSettings
    private let logger: Logger
    private let newID: @Sendable () -> String
    private var state = State.initial

    package init(
        service: any RecordService, settings: FHIRServerSettings, logger: Logger,
        newID: @escaping @Sendable () -> String = randomResourceID
    ) {
        self.service = service
        self.settings = settings
        self.logger = logger
        self.newID = newID
    }

    /// Listens. Throws what stood in the way, such as a port in use.
    ///
    /// - Returns: the port it listens on.
    package func start() async throws -> Int {
        guard case .initial = state else { preconditionFailure("a FHIR server started twice") }
        let (ports, continuation) = AsyncStream<Int>.makeStream()
        let application = try makeFHIRApplication(
            service: service, settings: settings, logger: logger, newID: newID
        ) { channel in
            continuation.yield(channel.localAddress?.port ?? 0)
        }
        var configuration = ServiceGroupConfiguration(services: [application], logger: logger)
        configuration.maximumGracefulShutdownDuration = .seconds(settings.limits.stopSecondsMax)
        let group = ServiceGroup(configuration: configuration)
        let task = Task {
            defer { continuation.finish() }
            try await group.run()
        }
        state = .running(group, task)
        for await port in ports { return port }
        state = .stopped
        try await task.value
        throw CancellationError()
    }

    /// Takes no further requests and lets those under way finish, for `stopSecondsMax` at most.
    package func stop() async {
        guard case .running(let group, let task) = state else { return }
        state = .stopped
        await group.triggerGracefulShutdown()
        do {
            try await task.value
        } catch {
            logger.error(
                "fhir server ended with an error",
                metadata: ["error": "\(ErrorText.describe(error))"])
        }
    }
}
