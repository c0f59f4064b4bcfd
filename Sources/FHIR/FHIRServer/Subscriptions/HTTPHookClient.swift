import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import TransportSecurity

/// Sends each notification on its own HTTP/1.1 connection, and closes that after the response's head.
package struct HTTPHookClient: HookClient {
    /// Bytes received without a complete final head; then the attempt has failed. The body is not read.
    fileprivate static let responseBytesMax = 64 << 10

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
        let endpoint = request.endpoint
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let status = loop.makePromise(of: Int.self)
        let timer = loop.scheduleTask(in: TimeAmount(timeout)) {
            status.fail(HookError("no response within \(timeout)"))
        }
        defer { timer.cancel() }
        ClientBootstrap(group: loop)
            .connectTimeout(TimeAmount(timeout))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if endpoint.isSecure {
                        try pipeline.addHandler(security.makeHandler(host: endpoint.host))
                    }
                    try pipeline.addHandler(ResponseLimit())
                    try pipeline.addHTTPClientHandlers()
                }
            }
            .connect(host: endpoint.host, port: endpoint.port)
            .flatMapThrowing { channel in
                // If the attempt has timed out or was cancelled, this closes the channel before anything is sent.
                status.futureResult.whenComplete { _ in channel.close(promise: nil) }
                // Added only now, because a host with several addresses has several channels until one connects.
                try channel.pipeline.syncOperations.addHandler(StatusReader(status))
                Self.write(request, to: channel)
            }
            .cascadeFailure(to: status)
        do {
            return try await withTaskCancellationHandler {
                try await status.futureResult.get()
            } onCancel: {
                status.fail(CancellationError())
            }
        } catch {
            throw error as? HookError ?? HookError(ErrorText.describe(error))
        }
    }

    private static func write(_ request: HookRequest, to channel: any Channel) {
        var headers: HTTPHeaders = [
            "Host": request.endpoint.authority, "Content-Length": String(request.body.count),
            "Connection": "close",
        ]
        headers.add(contentsOf: request.headers)
        let head = HTTPRequestHead(
            version: .http1_1, method: request.method, uri: request.endpoint.target,
            headers: headers)
        channel.write(HTTPClientRequestPart.head(head), promise: nil)
        channel.write(
            HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: request.body))), promise: nil)
        channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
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

/// The first outcome completes the promise, which ignores later ones.
private final class StatusReader: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    private let status: EventLoopPromise<Int>

    init(_ status: EventLoopPromise<Int>) { self.status = status }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .head(let head) = unwrapInboundIn(data) { status.succeed(Int(head.status.code)) }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) { status.fail(error) }

    func channelInactive(context: ChannelHandlerContext) {
        status.fail(HookError("the connection was closed without a response"))
    }
}
