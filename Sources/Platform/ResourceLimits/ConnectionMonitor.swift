import NIOCore
import Synchronization

/// A connection as other threads see it.
final class ConnectionHandle: Sendable {
    private let channel: any Channel
    private let lastReadNanoseconds = Atomic<UInt64>(0)

    init(_ channel: any Channel) { self.channel = channel }

    var lastRead: NIODeadline {
        get { .uptimeNanoseconds(lastReadNanoseconds.load(ordering: .relaxed)) }
        set { lastReadNanoseconds.store(newValue.uptimeNanoseconds, ordering: .relaxed) }
    }

    func close() { channel.abort() }
}

/// The first handler of an accepted connection. Reports its progress to the `ConnectionLimiter`.
final class ConnectionMonitor: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer

    /// An overloaded loop may not have read a handshake that arrived in time. It looks at its sockets between two steps of
    /// the timeout, and a pause of any length costs only one step.
    private static let timeoutSteps: Int64 = 10

    /// Nil: the connection was refused.
    private let id: Int?
    private let handle: ConnectionHandle
    private let limiter: ConnectionLimiter
    private let dropsReads: Bool
    private var hasRead = false
    /// Set until the handshake completes.
    private var timer: Scheduled<Void>?

    init(id: Int?, handle: ConnectionHandle, limiter: ConnectionLimiter, dropsReads: Bool) {
        self.dropsReads = dropsReads
        self.id = id
        self.handle = handle
        self.limiter = limiter
    }

    static func of(_ channel: any Channel) -> ConnectionMonitor? {
        try? channel.pipeline.syncOperations.handler(type: ConnectionMonitor.self)
    }

    func handlerAdded(context: ChannelHandlerContext) {
        if let id { wait(steps: Self.timeoutSteps, for: id, on: context.eventLoop) }
    }

    private func wait(steps: Int64, for id: Int, on loop: any EventLoop) {
        guard steps > 0 else { return limiter.handshakeTimedOut(id) }
        let step: TimeAmount = .nanoseconds(
            limiter.handshakeTimeout.nanoseconds / Self.timeoutSteps)
        timer = loop.assumeIsolatedUnsafeUnchecked().scheduleTask(in: step) {
            self.wait(steps: steps - 1, for: id, on: loop)
        }
    }

    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        timer = nil
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !dropsReads else { return }
        if !hasRead, let id {
            hasRead = true
            limiter.receivedFirstBytes(id)
        }
        if limiter.establishedMax != nil { handle.lastRead = .now() }
        context.fireChannelRead(data)
    }

    func handshakeCompleted() {
        guard let id, let timer else { return }
        timer.cancel()
        self.timer = nil
        limiter.handshakeCompleted(id)
    }
}

extension Channel {
    /// Closes an admitted connection on its event loop's next turn. Skips the TLS shutdown, which
    /// would keep the descriptor and the buffers while it waits for the client.
    package func abort() {
        eventLoop.execute {
            let handlers = self.pipeline.syncOperations
            if let first = try? handlers.context(handlerType: ConnectionMonitor.self) {
                first.close(promise: nil)
            } else {
                self.close(promise: nil)
            }
        }
    }
}
