import NIOCore
import NIOHTTP1
import NIOHTTP2
import ResourceLimits

/// What the HTTP connections of one server share, and how they are set up.
final class HTTPPort: Sendable {
    /// Requests in flight on one HTTP/2 connection. RFC 9113 §6.5.2 recommends at least 100.
    static let streamsMax: Int = 128
    /// NIO ends the connection, with all its requests, for a header list above the announced size. So that size is this
    /// multiple of the service's limit, and a request between the two is refused by itself.
    private static let headTolerance: Int = 4
    /// The default of RFC 9113 §4.2, which the server keeps.
    private static let frameBytesMax: Int = 16 << 10

    let service: any HTTPService
    let memory: MemoryBudget
    let idleTimeout: TimeAmount
    let lingerTime: TimeAmount
    let endsStalledResponses: Bool
    let isOnlyService: Bool
    /// While true, each connection ends after its next response.
    let isShuttingDown: @Sendable () -> Bool
    private let headLimits: (bytes: Int, fields: Int)?

    init(
        _ service: any HTTPService, memory: MemoryBudget,
        isShuttingDown: @escaping @Sendable () -> Bool
    ) {
        let options: HTTPServiceOptions = service.options
        (self.service, self.memory, self.isShuttingDown) = (service, memory, isShuttingDown)
        (idleTimeout, lingerTime) = (options.idleTimeout.timeAmount, options.lingerTime.timeAmount)
        (endsStalledResponses, isOnlyService) = (
            options.endsStalledResponses, options.isOnlyService
        )
        headLimits = options.headLimits
    }

    /// - Parameter refusal: why the connection is not served.
    func configureHTTP1(_ channel: any Channel, certificateName: String?, refusal: String?) throws {
        var limits = NIOHTTPDecoderLimitConfiguration()
        if let (bytes, fields) = headLimits {
            (limits.maxHeaderFieldSize, limits.maxHeaderListSize) = (bytes, bytes)
            limits.maxHeaderFieldCount = fields
        }
        let connection = HTTPConnection(
            self, on: channel, certificateName: certificateName, refusal: refusal)
        let decoder = HTTPRequestDecoder(
            leftOverBytesStrategy: .dropBytes, limitConfiguration: limits)
        // The decoder keeps an unfinished field, and everything that follows a request for another protocol.
        let decoding = ByteToMessageHandler(
            decoder, maximumBufferSize: 2 * limits.maxHeaderFieldSize)
        try channel.pipeline.syncOperations.addHandlers(connection.meter, decoding, connection)
    }

    /// For an HTTP/2 request. The decoder of HTTP/1.x applies the limits itself.
    func exceedsLimits(_ head: HTTPRequestHead) -> Bool {
        guard let (bytes, fields) = headLimits else { return false }
        let total: Int = head.headers.reduce(head.uri.utf8.count) {
            $0 + $1.name.utf8.count + $1.value.utf8.count
        }
        return total > bytes || head.headers.count > fields
    }

    /// Each stream is a channel of NIO's, with an `HTTPConnection` for its one request.
    func configureHTTP2(_ channel: any Channel, certificateName: String?) throws {
        var configuration = NIOHTTP2Handler.ConnectionConfiguration()
        let listBytes: Int = headLimits.map { $0.bytes * Self.headTolerance } ?? 64 << 10
        configuration.maximumSequentialContinuationFrames = listBytes / Self.frameBytesMax + 1
        configuration.initialSettings = [
            HTTP2Setting(parameter: .maxConcurrentStreams, value: Self.streamsMax),
            HTTP2Setting(parameter: .maxHeaderListSize, value: listBytes),
        ]
        let streams = HTTP2Streams(idleTimeout: idleTimeout)
        try channel.pipeline.syncOperations.addHandler(streams.gate)
        let bound = NIOLoopBound(streams, eventLoop: channel.eventLoop)
        _ = try channel.pipeline.syncOperations.configureHTTP2Pipeline(
            mode: .server, connectionConfiguration: configuration, streamConfiguration: .init()
        ) { stream in
            stream.eventLoop.makeCompletedFuture {
                try bound.value.opened(stream)
                try stream.pipeline.syncOperations.addHandlers(
                    HTTP2FramePayloadToHTTP1ServerCodec(),
                    HTTPConnection(
                        self, on: stream, certificateName: certificateName, refusal: nil,
                        isStream: true))
            }
        }
        try channel.pipeline.syncOperations.addHandler(streams)
    }
}

/// Counts the streams of an HTTP/2 connection, and ends the connection when it is idle or its server stops.
private final class HTTP2Streams: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame
    typealias OutboundOut = HTTP2Frame

    /// How long a client has to close its side, once the socket has taken the last response.
    private static let lingerTime: TimeAmount = .seconds(1)

    /// Belongs before NIO's HTTP/2 handler.
    let gate: InputGate = InputGate()
    private let idleTimeout: TimeAmount
    private var context: ChannelHandlerContext?
    private var open: Int = 0
    private var last: HTTP2StreamID = .rootStream
    private var hasFrame: Bool = false
    private var isDraining: Bool = false
    private var timer: Scheduled<Void>?

    init(idleTimeout: TimeAmount) { self.idleTimeout = idleTimeout }

    func handlerAdded(context: ChannelHandlerContext) {
        self.context = context
        streamsChanged(by: 0)
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        (timer, self.context) = (nil, nil)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if !hasFrame { ConnectionLimiter.handshakeCompleted(on: context.channel) }
        hasFrame = true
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
        if isDraining { return closeWhenWritten() }
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: idleTimeout) { self.drain() }
    }

    /// A stream ends before its last frames have left. Closing at once would drop them, and so would the reset that a
    /// closed socket sends for the client's next WINDOW_UPDATE. NIO takes that frame for an error, so input is dropped.
    private func closeWhenWritten() {
        guard let socket = gate.context else { return }
        gate.isOpen = false
        close(in: idleTimeout)
        socket.writeAndFlush(NIOAny(ByteBuffer())).assumeIsolated().whenComplete { _ in
            self.gate.context?.close(mode: .output, promise: nil)
            self.close(in: Self.lingerTime)
        }
    }

    private func close(in time: TimeAmount) {
        timer.take()?.cancel()
        guard let channel = context?.channel else { return }
        timer = channel.eventLoop.scheduleTask(in: time) { channel.abort() }
    }

    /// The client may send the requests of later streams to another server (RFC 9113 §6.8).
    private func drain() {
        guard !isDraining, let context else { return }
        isDraining = true
        let frame = HTTP2Frame(
            streamID: .rootStream,
            payload: .goAway(lastStreamID: last, errorCode: .noError, opaqueData: nil))
        context.writeAndFlush(wrapOutboundOut(frame), promise: nil)
        streamsChanged(by: 0)
    }
}

/// Drops a connection's input once it is closed.
private final class InputGate: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    private(set) var context: ChannelHandlerContext?
    var isOpen: Bool = true

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }

    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        if isOpen { context.fireChannelRead(data) }
    }
}
