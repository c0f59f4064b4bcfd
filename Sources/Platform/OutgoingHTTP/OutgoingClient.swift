import AsyncHTTPClient
import Foundation
import Logging
import NIOCore
import NIOHTTP1
import Primitives
import Synchronization
import Threading
import TransportSecurity

/// A setting of outgoing HTTP is wrong, so a retry will not help.
package struct OutgoingError: Error, CustomStringConvertible {
    package let description: String

    init(_ description: String) { self.description = description }
}

/// Sends requests to other services with the process's trusted CAs, proxy and `User-Agent`, and counts them.
///
/// It follows no redirects, which could leave https or the allowed hosts. Releasing it shuts it down.
/// Its idle connections close by themselves.
package final class OutgoingClient: Sendable {
    /// The label of the metrics.
    package enum Service: String, CaseIterable, Sendable {
        case s3, credentials, subscription, otlp
        case keySet = "key-set"

        /// Whether the service's protocol allows a retry after this status.
        package func retries(status: UInt) -> Bool {
            switch self {
            // OTLP, "Retryable Response Codes": all others must not be retried.
            case .otlp: [429, 502, 503, 504].contains(status)
            // The AWS SDKs' server errors, and RFC 9110 §15.5.9.
            case .s3, .credentials, .keySet: [408, 429, 500, 502, 503, 504].contains(status)
            // CloudEvents' "HTTP 1.1 Web Hooks" §2.2: 410 means that the endpoint is retired.
            case .subscription: status / 100 != 2 && status != 410
            }
        }
    }

    private enum Outcome: String, CaseIterable {
        case ok, rejected, failed, unreachable
    }

    private struct Shared {
        var logger = Logger(label: "http") { StreamLogHandler.standardError(label: $0) }
        /// By CA file; nil for the system's CAs.
        var trust: [String?: ClientSecurity] = [:]
        var requests: [Service: [Outcome: Int]] = [:]
        var time: [Service: Duration] = [:]
    }

    private static let userAgent = "spine-record-store"
    private static let environment: [String: String] = ProcessInfo.processInfo.environment
    private static let shared = Mutex(Shared())

    let direct: HTTPClient
    private let proxied: Result<HTTPClient, OutgoingError>

    package init(configure: (inout HTTPClient.Configuration) -> Void) {
        var configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.connectionPool.retryConnectionEstablishment = false
        configure(&configuration)
        direct = HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        proxied = Result { () throws(OutgoingError) -> HTTPClient in
            configuration.proxy = try ProxySettings(Self.environment).map { proxy in
                .server(
                    host: proxy.host, port: proxy.port,
                    authorization: proxy.credentials.map {
                        .basic(username: $0.user, password: $0.password)
                    },
                    connectHeaders: ["User-Agent": Self.userAgent])
            }
            return HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
        }
    }

    deinit { shutDown() }

    /// The cause of a request's failure, for a message.
    package static func describe(_ error: any Error) -> String {
        guard let own = error as? HTTPClientError else { return ErrorText.describe(error) }
        switch own {
        case .deadlineExceeded, .readTimeout: return "no response in time"
        case .remoteConnectionClosed: return "the server closed the connection"
        default: return own.shortDescription
        }
    }

    /// Fails the requests in flight, and all later ones. It does not wait, and a second call has no effect.
    package func shutDown() {
        // The only failure is that of a second call.
        _ = direct.shutdown() as EventLoopFuture<Void>
        if case .success(let client) = proxied { _ = client.shutdown() as EventLoopFuture<Void> }
    }

    /// Logs the proxy now, and later the reloads of CA files.
    package static func log(to logger: Logger) {
        shared.withLock { $0.logger = logger }
        do {
            guard let proxy = try ProxySettings(environment) else { return }
            logger.info(
                "outgoing https requests use a proxy",
                metadata: ["proxy": "\(proxy.host):\(proxy.port)"])
        } catch {
            logger.error("outgoing https requests will fail: \(error)")
        }
    }

    /// Blocks: reads a PEM file, which is then reloaded whenever it changes.
    ///
    /// - Parameter authorities: nil for the system's CAs.
    @discardableResult
    package static func load(authorities: String?) throws(OutgoingError) -> ClientSecurity {
        let (known, logger) = shared.withLock { ($0.trust[authorities], $0.logger) }
        if let known { return known }
        do {
            let loaded = try ClientSecurity(
                authorities: authorities, certificate: nil, protocols: [], logger: logger)
            shared.withLock { $0.trust[authorities] = loaded }
            return loaded
        } catch {
            throw OutgoingError("\(error)")
        }
    }

    /// - Parameter timeout: until the response's head arrives.
    package func execute(
        _ given: HTTPClientRequest, for service: Service, authorities: String?, timeout: Duration
    ) async throws -> HTTPClientResponse {
        var (request, outcome) = (given, Outcome.unreachable)
        let start = ContinuousClock.now
        defer {
            Self.shared.withLock {
                $0.requests[service, default: [:]][outcome, default: 0] += 1
                $0.time[service, default: .zero] += ContinuousClock.now - start
            }
        }
        if !request.headers.contains(name: "User-Agent") {
            request.headers.add(name: "User-Agent", value: Self.userAgent)
        }
        if request.url.prefix(6).lowercased() == "https:" {
            var security: ClientSecurity? = Self.shared.withLock { $0.trust[authorities] }
            if security == nil {
                security = try await offload { try Self.load(authorities: authorities) }
            }
            request.tlsConfiguration = security?.configuration
        }
        let isProxied = ProxySettings.applies(to: request.url, Self.environment)
        let client = try isProxied ? proxied.get() : direct
        do {
            let response = try await client.execute(request, timeout: TimeAmount(timeout))
            outcome =
                response.status.code < 300 ? .ok : response.status.code < 500 ? .rejected : .failed
            return response
        } catch  where isProxied && !Task.isCancelled {
            throw ProxiedFailure(cause: Self.describe(error))
        }
    }

    /// In Prometheus's text format.
    package static func metrics() -> String {
        let (requests, time) = shared.withLock { ($0.requests, $0.time) }
        return MetricLine.text([
            MetricLine(
                name: "spine_outgoing_requests_total",
                help: "HTTP requests to other services, retries included.", type: "counter",
                samples: Service.allCases.flatMap { service in
                    Outcome.allCases.map {
                        (
                            "service=\"\(service.rawValue)\",outcome=\"\($0)\"",
                            "\(requests[service]?[$0] ?? 0)"
                        )
                    }
                }),
            MetricLine(
                name: "spine_outgoing_request_seconds_total",
                help: "Time until their responses began.", type: "counter",
                samples: Service.allCases.map {
                    ("service=\"\($0.rawValue)\"", "\((time[$0] ?? .zero) / Duration.seconds(1))")
                }),
        ])
    }
}

private struct ProxiedFailure: Error, CustomStringConvertible {
    var cause: String
    var description: String { "\(cause) (through HTTPS_PROXY)" }
}
