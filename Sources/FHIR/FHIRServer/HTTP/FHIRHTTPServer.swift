import FHIRCore
import FHIRDatabase
import JSON
import Logging
import NIOCore
import NIOPosix
import RPC
import ResourceLimits
import Synchronization
import Threading

/// Serves FHIR at `/fhir`, and at the paths of `settings.bases`. It is started once and stopped once.
package final class FHIRHTTPServer: Sendable {
    private let settings: FHIRServerSettings
    private let service: FHIRPort
    private let server: RPCServer

    /// - Parameter newID: ids of resources that the server names; each a valid FHIR id, never the same twice.
    package init(
        service records: any RecordService, settings: FHIRServerSettings, logger: Logger,
        newID: @escaping @Sendable () -> String = randomResourceID
    ) {
        var transport = RPCServerSettings()
        (transport.memory, transport.isShuttingDown) = (settings.memory, settings.isShuttingDown)
        self.settings = settings
        service = FHIRPort(FHIRResponder(records, settings: settings, newID: newID))
        server = RPCServer(
            settings: transport, methods: [:], service: service, security: settings.security,
            limiter: settings.limiter
                ?? ConnectionLimiter(
                    name: "fhir", connectionsMax: settings.limits.connectionsMax, logger: logger),
            group: MultiThreadedEventLoopGroup.singleton, logger: logger)
    }

    /// - Returns: the port that it listens on.
    package func start() async throws(RPCServerError) -> Int {
        if let path = settings.socketPath {
            return try await server.start(socketPath: path).port ?? 0
        }
        return try await server.start(host: settings.host, port: settings.port).port ?? 0
    }

    /// Takes no further requests and lets those in flight finish, for `stopSecondsMax` at most.
    package func stop() async {
        let grace: Duration = .seconds(settings.limits.stopSecondsMax)
        let end: ContinuousClock.Instant = .now + grace
        await server.stop(within: grace)
        // A write runs to its end and is audited, even if its client has gone.
        while service.running.load(ordering: .relaxed) > 0, .now < end, !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(10))
        }
    }
}

/// Gives each request a task on its connection's event loop.
private final class FHIRPort: HTTPService {
    let options: HTTPServiceOptions
    let running: Atomic<Int> = Atomic(0)
    private let responder: FHIRResponder
    private let isSecure: Bool
    private let starters: Mutex<[RequestStarter]> = Mutex([])
    private let date: Mutex<(second: UInt64, text: String)> = Mutex((0, ""))

    init(_ responder: FHIRResponder) {
        let idle: Duration = .seconds(responder.limits.idleTimeoutSeconds)
        var options = HTTPServiceOptions(idleTimeout: idle)
        options.headLimits = (RequestHead.bytesMax, RequestHead.fieldsMax)
        // A client may need long to send a refused body.
        options.lingerTime = idle
        options.isOnlyService = true
        (self.options, self.responder) = (options, responder)
        isSecure = responder.service.settings.security != nil
    }

    func serve(_ exchange: ServerExchange) {
        running.wrappingAdd(1, ordering: .relaxed)
        let peer: SocketAddress? = responder.service.settings.proxies.client(
            behind: exchange.peer, forwardedFor: exchange.request.headers[.forwardedFor])
        starter(of: exchange.eventLoop).arrived(
            SocketConnection(exchange, peer: peer, isSecure: isSecure))
    }

    private func starter(of loop: any EventLoop) -> RequestStarter {
        starters.withLock { starters in
            if let known = starters.first(where: { $0.loop === loop }) { return known }
            // All the queues together take at most a third of the budget.
            let loops: Int = MultiThreadedEventLoopGroup.singleton.makeIterator().count { _ in true
            }
            let made = RequestStarter(
                on: loop, bytesMax: responder.memory.limitBytes / 3 / loops, in: responder.memory,
                waiting: responder.service.settings.metrics.waiting
            ) { [weak self] in self?.start($0, $1, by: $2) }
            starters.append(made)
            return made
        }
    }

    /// - Parameter ticket: nil refuses the request as overload.
    private func start(
        _ client: SocketConnection, _ ticket: RequestStarter.Queue.Ticket?,
        by starter: RequestStarter
    ) {
        starter.tasks.run { [self] in
            let exchange: ServerExchange = client.exchange
            var response: ServerResponse = await responder.respond(
                to: exchange.request, from: client, on: exchange.eventLoop,
                isOverloaded: ticket == nil)
            if let ticket { starter.finished(ticket, wasRefused: response.status == 503) }
            response.headers[.date] = now
            if case .bytes(let body) = response.body {
                exchange.send(status: response.status, headers: response.headers, body: body)
            } else {
                await exchange.send(response)
            }
            running.wrappingSubtract(1, ordering: .relaxed)
        }
    }

    func response(to refusal: HTTPRefusal) -> ServerResponse? {
        let failure: FHIRFailure =
            switch refusal {
            case .malformed(let error, let bytes):
                FHIRFailure(parsing: error, requestLineBytes: bytes)
            case .connectionLimit(let cause):
                FHIRFailure(503, .throttled, cause, retryAfterSeconds: 1)
            }
        var headers = MessageHeaders()
        headers[.connection] = "close"
        headers[.contentType] = ResourceFormat.json.contentType
        headers[.cacheControl] = FHIRResponder.cacheControl
        headers[.retryAfter] = failure.retryAfterSeconds.map { String($0) }
        responder.service.settings.metrics.record(nil, status: failure.status, duration: .zero)
        return ServerResponse(
            status: failure.status, headers: headers,
            body: .bytes(ByteBuffer(bytes: failure.operationOutcome.serialized())))
    }

    private var now: String {
        let second: UInt64 = wallClockMicroseconds() / 1_000_000
        return date.withLock { date in
            if date.second != second {
                date = (second, Moment.httpDate(microseconds: second * 1_000_000))
            }
            return date.text
        }
    }
}
