import NIOCore
import Synchronization
import Telemetry

/// One call on the server. What a method may use, besides the messages, is `package`; the rest
/// belongs to the connection and is touched on its event loop only, which is what makes the class
/// safe to send.
package final class RPCCallContext: @unchecked Sendable {
    /// The method's path, such as `/etcdserverpb.KV/Range`.
    package let path: String
    /// The request's headers.
    package let metadata: RPCMetadata
    /// When the client stops waiting (`grpc-timeout`); the call then ends by itself with
    /// DEADLINE_EXCEEDED.
    package let deadline: NIODeadline?
    /// The event loop of the connection.
    package var eventLoop: any EventLoop { outbox.eventLoop }
    /// Where the client is, for logs.
    package var peer: SocketAddress? { outbox.peer }
    /// The common name of the client's verified certificate; nil without one, or without a CA file.
    package var certificateName: String? { outbox.certificateName }
    /// `RPCServerSettings.isInProcess`.
    package var isInProcess: Bool { outbox.isInProcess }
    /// The client cancelled, its deadline passed or its connection broke: nobody waits for the
    /// answer, which still has to be given and is dropped.
    package var isCancelled: Bool { cancelled.load(ordering: .acquiring) }

    let streamID: UInt32
    let outbox: ConnectionOutbox
    let method: RPCMethod

    // Event loop only.
    var reader: MessageReader
    /// The one message of a unary or server-streaming request, until the request has ended.
    var request: ByteBuffer?
    /// The client has sent its last frame.
    var requestEnded = false
    /// When the liveness timer first found the request unfinished.
    var unfinishedSince: NIODeadline?
    var sentHeaders = false
    /// The answer is complete, or nobody wants it any more.
    var finished = false
    var sentTrailers = false
    /// Bytes of the answer that have not left yet.
    var pendingBytes = 0
    /// What of them is whole messages, and parts of one; empty while everything leaves at once.
    var unsent = ByteQueue()
    /// To follow `unsent`.
    var trailers: [UInt8]?
    /// Is in `ServerConnection.waiting`.
    var isWaiting = false
    /// DATA that the client takes on this stream.
    var sendWindow = 0
    var readingPace = ReadingPace()
    /// DATA taken since the stream's window was renewed.
    var inboundBytes = 0
    /// DATA that is to come, when the request says how much.
    var contentLeft: Int?
    var writer: RPCStreamWriter?
    var handler: (any RPCStreamHandler)?
    var isPausedByHandler = false
    /// By a wrapper of the handler, independently of it.
    var holds: RPCStreamWriter.Holder = []
    var readingPaused: Bool { isPausedByHandler || !holds.isEmpty }
    /// Set while messages are passed to the method, which may resume reading from within.
    var isDelivering = false
    /// The method has been notified of the request's end.
    var deliveredEnd = false
    /// Set if the request names a `grpc-encoding`.
    var decompressor: RPCDecompressor?
    /// Size of the message that another thread is decompressing; zero if there is none.
    var decompressingBytes = 0
    /// The result, until it is delivered.
    var decompressed: ByteBuffer?
    var headerBytes = 0
    /// Size of the unary request that the method is working on.
    var dispatchedBytes = 0
    /// This call's part of `ServerConnection.requestBytes`.
    var accounted = RequestBytes()

    // Any thread.
    /// Set once, on the event loop, before the method runs.
    package var observer: (any RPCCallObserver)?
    /// The same, by `RPCServerSettings.monitor`.
    package internal(set) var trace: RequestTrace?
    private let cancelled = Atomic(false)
    private let answered = Atomic(false)
    private let cancelBody = Mutex<(@Sendable () -> Void)?>(nil)

    init(
        path: String, metadata: RPCMetadata, deadline: NIODeadline?, streamID: UInt32,
        method: RPCMethod, outbox: ConnectionOutbox, requestBytesMax: Int
    ) {
        self.path = path
        self.metadata = metadata
        self.deadline = deadline
        self.streamID = streamID
        self.method = method
        self.outbox = outbox
        reader = MessageReader(bytesMax: requestBytesMax)
    }

    /// Has `body` called when the call is cancelled, on the event loop, or at once if it already
    /// is. One per call: a later one replaces it. Not called after the answer. Any thread.
    package func onCancel(_ body: @escaping @Sendable () -> Void) {
        cancelBody.withLock { $0 = body }
        // A cancellation that came before the body was stored has found none.
        if isCancelled { runCancelBody() }
    }

    /// Marks the call as answered.
    ///
    /// - Precondition: it was not: two answers to one call are a bug of the method.
    func markAnswered() {
        let before = answered.exchange(true, ordering: .acquiringAndReleasing)
        precondition(!before, "\(path) answered twice")
    }

    /// Event loop only.
    func cancel() {
        cancelled.store(true, ordering: .releasing)
        runCancelBody()
        writer?.callEnded()
        handler?.cancelled()
        releaseHandlers()
    }

    /// Event loop only. Breaks the cycle between a handler and its writer.
    func releaseHandlers() {
        handler = nil
        writer = nil
        observer?.callEnded()
        cancelBody.withLock { $0 = nil }
    }

    /// Event loop only.
    func dropRequest() {
        reader.drop()
        request = nil
        decompressed = nil
    }

    /// Event loop only.
    func dropUnsent() {
        unsent = ByteQueue()
        trailers = nil
        pendingBytes = 0
    }

    private func runCancelBody() {
        let body = cancelBody.withLock { body in
            defer { body = nil }
            return body
        }
        body?()
    }
}

/// The way to answer a unary call: from any thread, exactly once (twice is a bug and stops the
/// program). Answers to one connection from other threads share one wake-up of its event loop.
package struct RPCReply: Sendable {
    let call: RPCCallContext

    package func succeed(_ message: ByteBuffer) {
        call.markAnswered()
        call.observer?.responded(.ok)
        call.outbox.submit(.succeed(call, message))
    }

    package func fail(_ status: RPCStatus) {
        precondition(status.code != .ok, "\(call.path) failed with OK")
        call.markAnswered()
        call.observer?.responded(status.code)
        call.outbox.submit(.finish(call, status))
    }
}
