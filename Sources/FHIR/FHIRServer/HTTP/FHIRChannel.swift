import FHIRDatabase
import HummingbirdCore
import Logging
import NIOCore
import NIOHTTP1
import ResourceLimits
import TransportSecurity

/// Sets up an accepted connection: the connection limit, then TLS, then Hummingbird's HTTP/1.1.
struct FHIRChannel: ServerChildChannel {
    typealias Value = HTTP1Channel.Value

    let http1: HTTP1Channel
    let security: ServerSecurity?
    let limiter: ConnectionLimiter
    let metrics: FHIRMetrics

    func setup(channel: any Channel, logger: Logger) -> EventLoopFuture<Value> {
        channel.eventLoop.makeCompletedFuture { () -> String? in
            let refusal = try limiter.admit(channel, explainsRefusal: true)
            if let security {
                try channel.pipeline.syncOperations.addHandler(security.makeHandler())
            }
            return refusal
        }.flatMap { refusal in
            http1.setup(channel: channel, logger: logger).map { ($0, refusal) }
        }.flatMapThrowing { (value: Value, refusal: String?) in
            let handlers = channel.pipeline.syncOperations
            let decoder = try handlers.handler(type: ByteToMessageHandler<HTTPRequestDecoder>.self)
            let failures = EarlyRefusalHandler(metrics: metrics, refusal: refusal)
            try handlers.addHandler(failures.meter, position: .before(decoder))
            try handlers.addHandler(failures, position: .after(decoder))
            try handlers.addHandler(RequestHeadHandler(), position: .after(decoder))
            return value
        }
    }

    func handle(value: Value, logger: Logger) async {
        await withTaskExecutorPreference(EventLoopExecutor(value.channel.eventLoop)) {
            await http1.handle(value: value, logger: logger)
        }
    }
}

/// An outbound event that makes a connection send `100 Continue`.
struct ContinueEvent: Sendable {}

/// An outbound event that makes a connection drop all further body bytes. They no longer count as
/// activity, so the idle timeout ends an endless body.
struct DiscardBodyEvent: Sendable {}

/// Ends the handshake timeout at the first request, sends interim responses and discards bodies,
/// which Hummingbird does not offer to a responder.
private final class RequestHeadHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = HTTPServerResponsePart
    typealias OutboundOut = HTTPServerResponsePart

    /// Of the latest request; nil before the first.
    private var version: HTTPVersion?
    private var isDiscarding = false

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if case .head(let head) = unwrapInboundIn(data) {
            if version == nil { ConnectionLimiter.handshakeCompleted(on: context.channel) }
            version = head.version
        }
        if isDiscarding, case .body = unwrapInboundIn(data) { return }
        context.fireChannelRead(data)
    }

    func channelReadComplete(context: ChannelHandlerContext) {
        context.fireChannelReadComplete()
        // Later handlers hold reads back while their buffer is full.
        if isDiscarding { context.read() }
    }

    func triggerUserOutboundEvent(
        context: ChannelHandlerContext, event: Any, promise: EventLoopPromise<Void>?
    ) {
        if event is DiscardBodyEvent {
            isDiscarding = true
            context.read()
            promise?.succeed()
            return
        }
        guard event is ContinueEvent else {
            return context.triggerUserOutboundEvent(event, promise: promise)
        }
        // HTTP/1.0 has no interim responses (RFC 9110 §10.1.1).
        guard version == .http1_1 else {
            promise?.succeed()
            return
        }
        let interim = HTTPResponseHead(version: .http1_1, status: .continue)
        context.writeAndFlush(wrapOutboundOut(.head(interim)), promise: promise)
    }
}
