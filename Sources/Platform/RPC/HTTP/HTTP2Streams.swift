import NIOCore
import NIOHTTP2
import ResourceLimits

/// Counts the streams of an HTTP/2 connection, and ends the connection when it is idle or its server stops.
///
/// The end has the two steps of RFC 9113 §6.8. A first GOAWAY asks for no more requests, and those in flight are still
/// served. The second names the last stream, once a PING has returned and every stream has ended.
final class HTTP2Streams: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    private enum Phase { case serving, awaitingPing, draining }

    private static let pingTimeout: TimeAmount = .seconds(1)

    /// Belongs before NIO's HTTP/2 handler.
    let gate: InputGate = InputGate()
    private let idleTimeout: TimeAmount
    private var context: ChannelHandlerContext?
    private var open: Int = 0
    private var last: HTTP2StreamID = .rootStream
    private var hasFrame: Bool = false
    private var phase: Phase = .serving
    private var timer: Scheduled<Void>?
    private var stallTimer: Scheduled<Void>?

    init(idleTimeout: TimeAmount) { self.idleTimeout = idleTimeout }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        streamsChanged(by: 0)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        stallTimer?.cancel()
        (timer, stallTimer, self.context) = (nil, nil, nil)
    }

    /// A client that does not read its socket would never see the resets of its stalled streams.
    func channelWritabilityChanged(context: ChannelHandlerContext) {
        stallTimer.take()?.cancel()
        guard case let channel = context.channel, !channel.isWritable else { return }
        stallTimer = context.eventLoop.scheduleTask(in: idleTimeout) { channel.abort() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if !hasFrame { ConnectionLimiter.handshakeCompleted(on: context.channel) }
        hasFrame = true
        if case .ping(_, ack: true) = unwrapInboundIn(data).payload { pingEnded() }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is ChannelShouldQuiesceEvent { drain() }
    }

    /// NIO has reset the stream of a stream error, and has sent GOAWAY for any other.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if !(error is NIOHTTP2Errors.StreamError) { context.close(promise: nil) }
    }

    func opened(_ stream: any Channel) throws {
        if let id = try stream.syncOptions?.getOption(HTTP2StreamChannelOptions.streamID) {
            last = max(last, id)
        }
        streamsChanged(by: 1)
        stream.closeFuture.assumeIsolated().whenComplete { _ in self.streamsChanged(by: -1) }
    }

    private func streamsChanged(by change: Int) {
        open += change
        guard gate.isOpen else { return }
        timer.take()?.cancel()
        guard open == 0, let context else { return }
        switch phase {
        case .serving:
            timer = context.eventLoop.assumeIsolated().scheduleTask(in: idleTimeout) {
                self.drain()
            }
        case .awaitingPing: break
        case .draining:
            send(.goAway(lastStreamID: last, errorCode: .noError, opaqueData: nil))
            // NIO takes most frames for errors from here on.
            gate.isOpen = false
            gate.context?.closeWhenWritten(within: idleTimeout)
        }
    }

    private func drain() {
        guard phase == .serving, let loop = context?.eventLoop.assumeIsolated() else { return }
        phase = .awaitingPing
        // NIO refuses new streams after any GOAWAY that it sees, so this one passes beside it, between its frames.
        loop.execute {
            var notice = ByteBuffer()
            notice.writeFrameHeader(.goAway, on: 0, length: 8)
            notice.writeMultipleIntegers(Int32.max, HTTP2Code.noError.rawValue)
            self.gate.context?.write(NIOAny(notice), promise: nil)
            self.send(.ping(HTTP2PingData(), ack: false))
            loop.scheduleTask(in: Self.pingTimeout) { self.pingEnded() }
        }
    }

    private func pingEnded() {
        guard phase == .awaitingPing else { return }
        phase = .draining
        streamsChanged(by: 0)
    }

    private func send(_ payload: HTTP2Frame.FramePayload) {
        let frame = HTTP2Frame(streamID: .rootStream, payload: payload)
        context?.writeAndFlush(wrapOutboundOut(frame), promise: nil)
    }
}

/// Drops a connection's input once it is closed.
final class InputGate: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private(set) var context: ChannelHandlerContext?
    var isOpen: Bool = true

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isOpen { context.fireChannelRead(data) }
    }
}
