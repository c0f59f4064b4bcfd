import AsyncHTTPClient
import NIOCore
import NIOHTTP1
import OutgoingHTTP
import TransportSecurity

/// Sends each notification on its own HTTP/1.1 connection, and closes that after the response's head.
package struct HTTPHookClient: HookClient {
    /// Bytes received without a complete final head; then the attempt has failed. The body is not read.
    fileprivate static let responseBytesMax = 64 << 10

    private static let client = OutgoingClient { configuration in
        configuration.httpVersion = .http1Only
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
    }

    private let settings: SubscriptionSettings

    /// Blocks: reads the CA certificates.
    package init(settings: SubscriptionSettings) throws(OutgoingError) {
        self.settings = settings
        if let file = settings.trustedCAFile { try OutgoingClient.load(authorities: file) }
    }

    package func send(_ request: HookRequest) async throws(HookError) -> HookResponse {
        guard !settings.hosts.isEmpty else {
            throw HookError(
                "no host is allowed; the operator lists hosts with --fhir-subscription-hosts")
        }
        let timeout: Duration = request.timeout ?? settings.requestTimeout
        var outgoing = HTTPClientRequest(url: request.endpoint.url)
        outgoing.method = request.method
        outgoing.headers = ["Host": request.endpoint.authority, "Connection": "close"]
        outgoing.headers.add(contentsOf: request.headers)
        outgoing.body = .bytes(ByteBuffer(bytes: request.body))
        do {
            // Dropping the response closes the connection.
            let response = try await Self.client.execute(
                outgoing, for: .subscription, authorities: settings.trustedCAFile, timeout: timeout)
            return HookResponse(
                status: response.status.code, retryAfter: RetryAfter.wait(in: response.headers))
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
