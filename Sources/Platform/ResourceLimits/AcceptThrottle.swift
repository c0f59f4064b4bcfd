import Glibc
import Logging
import NIOCore

/// The first handler of a listening channel. Pauses `accept` while the process has no descriptors
/// left, and while surplus connections still wait to be closed on their event loops.
final class AcceptThrottle: ChannelInboundHandler {
    typealias InboundIn = any Channel

    /// Connections beyond the limit that may be open while the limiter decides about them.
    private static let surplusMax = 2
    /// The most descriptors that a listener holds beyond its limit: the surplus, the rest of one
    /// batch of four `accept` calls, and its own socket.
    static let overheadDescriptors = surplusMax + 4
    private static let retryDelay = TimeAmount.milliseconds(100)
    private static let exhaustionErrors: Set<Int32> = [EMFILE, ENFILE, ENOBUFS, ENOMEM]

    private let name: String
    private let connectionsMax: Int
    private let logger: Logger
    private var open = 0
    private var isBackingOff = false
    /// Warn once until `accept` succeeds again.
    private var hasWarned = false

    init(name: String, connectionsMax: Int, logger: Logger) {
        self.name = name
        self.connectionsMax = connectionsMax
        self.logger = logger
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let listener = context.channel
        open += 1
        hasWarned = false
        update(listener)
        unwrapInboundIn(data).closeFuture.hop(to: context.eventLoop).assumeIsolated()
            .whenComplete { [self] _ in
                open -= 1
                update(listener)
            }
        context.fireChannelRead(data)
    }

    /// The listener stays readable after these errors, so without a pause its event loop would spin.
    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let code = (error as? IOError)?.errnoCode, Self.exhaustionErrors.contains(code) else {
            return context.fireErrorCaught(error)
        }
        if !hasWarned {
            hasWarned = true
            logger.warning(
                "failed to accept a connection, retrying",
                metadata: ["listener": "\(name)", "error": "\(error)"])
        }
        let listener = context.channel
        isBackingOff = true
        update(listener)
        _ = context.eventLoop.assumeIsolated().scheduleTask(in: Self.retryDelay) { [self] in
            isBackingOff = false
            update(listener)
        }
    }

    private func update(_ listener: any Channel) {
        let accepts = !isBackingOff && open - Self.surplusMax < connectionsMax
        // Fails only when the listener is closed.
        try? listener.syncOptions?.setOption(.autoRead, value: accepts)
    }
}
