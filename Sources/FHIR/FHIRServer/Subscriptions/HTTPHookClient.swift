import AsyncHTTPClient
import Logging
import NIOCore
import NIOHTTP1
import TransportSecurity

/// Sends each notification on its own HTTP/1.1 connection, and closes that after the response's head.
package struct HTTPHookClient: HookClient {
    /// Bytes received without a complete final head; then the attempt has failed. The body is not read.
    fileprivate static let responseBytesMax = 64 << 10

    /// Never shut down: no connection outlives its notification for long.
    private static let client: HTTPClient = {
        var configuration = HTTPClient.Configuration(redirectConfiguration: .disallow)
        configuration.httpVersion = .http1Only
        configuration.connectionPool.retryConnectionEstablishment = false
        // A slow receiver must not delay other Subscriptions to its host. Each sends one at a time.
        configuration.connectionPool.concurrentHTTP1ConnectionsPerHostSoftLimit = 1_024
        // The library has no setting for the size of a head, and its decoder accepts 2 MiB.
        configuration.http1_1ConnectionDebugInitializer = { channel in
            channel.eventLoop.makeCompletedFuture {
                let pipeline = channel.pipeline.syncOperations
                let encoder = try pipeline.handler(type: HTTPRequestEncoder.self)
                try pipeline.addHandler(ResponseLimit(), position: .before(encoder))
            }
        }
        return HTTPClient(eventLoopGroupProvider: .singleton, configuration: configuration)
    }()

    /// nil if no host is allowed, so that such a node needs no trust store.
    private let security: ClientSecurity?
    private let timeout: Duration

    /// Blocks: reads the CA certificates.
    package init(settings: SubscriptionSettings, logger: Logger) throws(TransportSecurityError) {
        timeout = settings.requestTimeout
        if settings.hosts.isEmpty, settings.trustedCAFile == nil {
            security = nil
        } else {
            security = try ClientSecurity(
                authorities: settings.trustedCAFile, certificate: nil, protocols: ["http/1.1"],
                logger: logger)
        }
    }

    package func send(_ request: HookRequest) async throws(HookError) -> Int {
        guard let security else { throw HookError("no host is allowed") }
        var outgoing = HTTPClientRequest(url: request.endpoint.url)
        outgoing.method = request.method
        outgoing.headers = ["Host": request.endpoint.authority, "Connection": "close"]
        outgoing.headers.add(contentsOf: request.headers)
        outgoing.body = .bytes(ByteBuffer(bytes: request.body))
        if request.endpoint.isSecure { outgoing.tlsConfiguration = security.configuration }
        do {
            // Dropping the response closes the connection.
            let response = try await Self.client.execute(outgoing, timeout: TimeAmount(timeout))
            return Int(response.status.code)
        } catch let error as HTTPClientError {
            switch error {
            case .deadlineExceeded: throw HookError("no response within \(timeout)")
            case .remoteConnectionClosed:
                throw HookError("the connection was closed without a response")
            default: throw HookError(error.shortDescription)
            }
        } catch {
            throw error as? HookError ?? HookError(ErrorText.describe(error))
        }
    }
}

private final class ResponseLimit: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    typealias InboundOut = ByteBuffer

    private var remaining = HTTPHookClient.responseBytesMax

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard remaining > 0 else { return }
        var buffer = unwrapInboundIn(data)
        let allowed = buffer.readSlice(length: remaining) ?? buffer
        remaining -= allowed.readableBytes
        context.fireChannelRead(wrapInboundOut(allowed))
        if remaining == 0 {
            context.fireErrorCaught(
                HookError("the response's head exceeds \(HTTPHookClient.responseBytesMax) bytes"))
        }
    }
}
