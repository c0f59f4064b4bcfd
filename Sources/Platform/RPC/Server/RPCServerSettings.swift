import ResourceLimits

/// The limits of a server. Each bounds memory or work that one client can cause.
package struct RPCServerSettings: Sendable {
    /// Largest request message in bytes. A larger one ends its call with RESOURCE_EXHAUSTED.
    package var requestBytesMax = 16 << 20
    /// By `grpc-encoding`. `requestBytesMax` applies before and after decompression.
    package var decompressors: [String: RPCDecompressor] = [:]
    /// Shared with the other servers of the process.
    package var memory = MemoryBudget()
    /// False for a server whose connections carry calls of other clients: its bytes are counted in
    /// `memory`, but never evicted, and only a message above `responseBytesGuaranteed` is refused.
    package var enforcesMemoryBudget = true
    /// Unread response bytes that a connection may hold even when `memory` is exhausted.
    package var responseBytesGuaranteed = 256 << 10
    /// Starts the message of a refusal that is worth a retry, for clients that look for it.
    package var retryPrefix = ""
    /// Calls open at once on a connection (SETTINGS_MAX_CONCURRENT_STREAMS). Clients queue what
    /// goes beyond; of one that does not it is refused (REFUSED_STREAM).
    package var concurrentStreamsMax = 4096
    /// Flow-control window of each stream: request bytes under way before the server has read.
    package var streamWindowBytes = 1 << 20
    /// Flow-control window of a connection.
    package var connectionWindowBytes = 16 << 20
    /// Bytes of requests that the client has not finished, over all streams of a connection. The stream
    /// that exceeds it ends with RESOURCE_EXHAUSTED.
    package var partialRequestBytesMax = 64 << 20
    /// A client has this long to finish an HTTP/1.1 body, or the request of a call that takes one message.
    package var requestTimeout: Duration = .seconds(120)
    /// Bytes of a request's header block, decoded (SETTINGS_MAX_HEADER_LIST_SIZE). A larger one is
    /// a connection error.
    package var headerListBytesMax = 64 << 10
    /// Largest DATA frame taken (SETTINGS_MAX_FRAME_SIZE).
    package var frameBytesMax = 64 << 10
    /// DATA frames without a byte, in a row on a connection, before it is closed.
    package var emptyDataFramesMax = 100
    /// Frames other than DATA and HEADERS that wait for a full socket before the connection is
    /// closed.
    package var bufferedControlFramesMax = 10_000
    /// Response bytes of one stream that wait for the client to read, above which `isWritable` is
    /// false…
    package var streamOutboundBytesHigh = 1 << 20
    /// …until they have fallen to this.
    package var streamOutboundBytesLow = 256 << 10
    /// A stream whose handler writes on regardless is reset when this many bytes wait that have come
    /// since `isWritable` became false. Before that a message may have any size. Room for a revision
    /// of 128 MiB that a watcher is told in fragments.
    package var streamOutboundBytesMax = 192 << 20
    /// Response bytes of a connection that wait for the client to read, above which its streams are
    /// not writable, and a client that has stopped reading gets no new calls (REFUSED_STREAM:
    /// certainly not processed)…
    package var connectionOutboundBytesHigh = 64 << 20
    /// …and above which a further message ends its call, and no other. One of up to
    /// `streamOutboundBytesHigh` is taken until twice as many wait.
    package var connectionOutboundBytesMax = 256 << 20
    /// A call ends if responses wait for its window and its client reads less than 64 KiB in this time. If they wait
    /// for the whole connection, that is closed.
    package var outboundStallTimeout: Duration = .seconds(60)
    /// Response bytes that wait for clients that have stopped reading, all together, above which
    /// connections of theirs are closed: those with the most bytes first.
    package var outboundBytesMax = 1 << 30
    /// A client has stopped reading when bytes wait for it and none has left for this long.
    package var outboundPauseMax: Duration = .seconds(10)
    /// RST_STREAM frames taken within `resetFrameWindow`; one more closes the connection
    /// (CVE-2023-44487, "rapid reset"). Room for two cancellations of every open stream.
    package var resetFramesMax = 8192
    package var resetFrameWindow: Duration = .seconds(5)
    /// PING, SETTINGS and PRIORITY frames taken within `controlFrameWindow`; one more closes the
    /// connection. grpc-go and grpc-core send a PING with nearly every answer they read, to
    /// estimate the bandwidth, so this must allow as many frames as round trips.
    package var controlFramesMax = 8192
    package var controlFrameWindow: Duration = .milliseconds(100)
    /// Malformed streams (bad headers, data after the end) taken in a connection's life before it
    /// is closed.
    package var malformedStreamsMax = 1000
    /// A connection with no frame from the client for this long is sent a PING…
    package var keepaliveInterval: Duration = .seconds(120)
    /// …and closed when nothing comes within this time after it.
    package var keepaliveTimeout: Duration = .seconds(20)
    /// A connection is closed unless it has completed TLS and sent its HTTP/2 SETTINGS, or the head of
    /// an HTTP/1.1 request, by then. A limiter given to the server overrides this and the next.
    package var protocolDetectionTimeout: Duration = .seconds(10)
    /// Open connections. One more replaces one that is still in its handshake, or is closed.
    package var connectionsMax = 10_000
    /// Largest HTTP/1.1 request body in bytes; a larger one is answered with 413.
    package var http1BodyBytesMax = 1 << 20
    /// An idle HTTP/1.1 connection is closed after this, and one whose client has read nothing of an answer after
    /// twice as long.
    package var http1IdleTimeout: Duration = .seconds(60)
    /// While true, each HTTP connection ends after its next response, as after `RPCServer.announceShutdown`.
    package var isShuttingDown: @Sendable () -> Bool = { false }

    /// The server has no listener, only clients from `makeLocalClient`. Its methods may therefore trust
    /// metadata that names the original caller.
    package var isInProcess = false
    package var monitor: (any RPCCallMonitor)?
    /// Refuses a call, other than a health check, as soon as its headers have come. It must not block.
    package var refusal: (@Sendable (RPCCallContext) -> RPCStatus?)?

    package init() {}
}
