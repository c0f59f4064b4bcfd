import NIOCore
import NIOHPACK
import NIOHTTP1
import NIOHTTP2
import ResourceLimits

/// What the HTTP connections of one server share, and how they are set up.
final class HTTPPort: Sendable {
    /// Requests in flight on one HTTP/2 connection. RFC 9113 §6.5.2 recommends at least 100.
    static let streamsMax: Int = 128
    /// Of a stream. An upload moves at most this much in each round trip.
    static let windowBytes: Int = 1 << 20
    /// NIO ends the connection, with all its requests, for a header list above the announced size. So that size is this
    /// multiple of the service's limit, and a request between the two is refused by itself.
    private static let headTolerance: Int = 4
    /// The default of RFC 9113 §4.2, which the server keeps.
    private static let frameBytesMax: Int = 16 << 10

    let service: any HTTPService
    let memory: MemoryBudget
    let idleTimeout: TimeAmount
    /// Between requests. A proxy must be the first to close, or its next request may meet a closed socket.
    var keepAliveTime: TimeAmount { idleTimeout * 2 }
    let lingerTime: TimeAmount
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
        (isOnlyService, headLimits) = (options.isOnlyService, options.headLimits)
    }

    /// - Parameter refusal: why the connection is not served.
    func configureHTTP1(_ channel: any Channel, certificateName: String?, refusal: String?) throws {
        var limits = NIOHTTPDecoderLimitConfiguration()
        if let (bytes, fields) = headLimits {
            (limits.maxHeaderFieldSize, limits.maxHeaderListSize) = (bytes, bytes)
            limits.maxHeaderFieldCount = fields
        }
        let decoder = RequestDecoder(limits)
        let connection = HTTPConnection(
            self, on: channel, certificateName: certificateName, refusal: refusal, decoder: decoder)
        // The decoder keeps an unfinished field, and everything that follows CONNECT.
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
            HTTP2Setting(parameter: .initialWindowSize, value: Self.windowBytes),
        ]
        configuration.targetWindowSize = 16 * Self.windowBytes
        var ofStreams = NIOHTTP2Handler.StreamConfiguration()
        ofStreams.targetWindowSize = Self.windowBytes
        let streams = HTTP2Streams(idleTimeout: keepAliveTime)
        try channel.pipeline.syncOperations.addHandler(streams.gate)
        let bound = NIOLoopBound(streams, eventLoop: channel.eventLoop)
        _ = try channel.pipeline.syncOperations.configureHTTP2Pipeline(
            mode: .server, connectionConfiguration: configuration, streamConfiguration: ofStreams
        ) { stream in
            stream.eventLoop.makeCompletedFuture {
                try bound.value.opened(stream)
                try stream.pipeline.syncOperations.addHandlers(
                    HostAsAuthority(), HTTP2FramePayloadToHTTP1ServerCodec(),
                    HTTPConnection(
                        self, on: stream, certificateName: certificateName, refusal: nil,
                        decoder: nil))
            }
        }
        try channel.pipeline.syncOperations.addHandler(streams)
    }
}

/// A proxy that translates HTTP/1.1 may send `host` alone (RFC 9113 §8.3.1), and NIO's codec needs `:authority`.
private final class HostAsAuthority: ChannelInboundHandler {
    typealias InboundIn = HTTP2Frame.FramePayload

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard case .headers(var frame) = unwrapInboundIn(data),
            !frame.headers.contains(name: ":authority"), frame.headers.contains(name: ":method"),
            let host = frame.headers.first(name: "host")
        else { return context.fireChannelRead(data) }
        let fields: [(String, String)] = frame.headers.map { ($0.name, $0.value) }
        frame.headers = HPACKHeaders([(":authority", host)] + fields)
        context.fireChannelRead(NIOAny(InboundIn.headers(frame)))
    }
}
