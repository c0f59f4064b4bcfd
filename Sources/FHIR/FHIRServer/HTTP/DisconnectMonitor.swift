import Synchronization
import NIOCore

/// Cancels the read-only request of a connection when its client goes away.
///
/// TCP does not distinguish a client that has closed its socket from one that has only shut down its sending side
/// and still waits for the response. A request therefore has `halfCloseGrace` to finish after the end of input.
final class DisconnectMonitor: ChannelInboundHandler, RemovableChannelHandler {
    typealias InboundIn = NIOAny

    static let halfCloseGrace = TimeAmount.milliseconds(500)

    private var isInputClosed = false
    /// Cancels the request in flight. A connection serves one request at a time.
    private var cancel: (@Sendable () -> Void)?
    private var timer: Scheduled<Void>?

    /// Runs `body` in a task that is cancelled when the client of `channel` goes away.
    static func run<Value: Sendable>(
        on channel: any Channel, _ body: @escaping @Sendable () async -> Value
    ) async -> Value {
        // The connection may keep the task after the request, so the task must not keep the value: a streamed response
        // holds the caller's admission.
        let result = Mutex<Value?>(nil)
        let task = Task {
            let value = await body()
            result.withLock { $0 = value }
        }
        watch(channel) { task.cancel() }
        defer { watch(channel, nil) }
        await withTaskCancellationHandler {
            await task.value
        } onCancel: {
            task.cancel()
        }
        guard let value = result.withLock({ $0.take() }) else {
            preconditionFailure("a task ended without its value")
        }
        return value
    }

    private static func watch(_ channel: any Channel, _ cancel: (@Sendable () -> Void)?) {
        channel.eventLoop.execute {
            guard let monitor = try? channel.pipeline.syncOperations.handler(type: Self.self) else {
                // A channel that has closed has no handlers.
                if let cancel { channel.closeFuture.whenComplete { _ in cancel() } }
                return
            }
            monitor.cancel = cancel
            monitor.restartTimer(on: channel.eventLoop)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event as? ChannelEvent == .inputClosed {
            isInputClosed = true
            restartTimer(on: context.eventLoop)
        }
        context.fireUserInboundEventTriggered(event)
    }

    /// The channel has closed.
    func handlerRemoved(context: ChannelHandlerContext) {
        timer?.cancel()
        cancel?()
        cancel = nil
    }

    private func restartTimer(on eventLoop: any EventLoop) {
        timer?.cancel()
        timer = nil
        guard isInputClosed, let cancel else { return }
        timer = eventLoop.scheduleTask(in: Self.halfCloseGrace, cancel)
    }
}
