import FHIRDatabase
import NIOCore
import RPC
import ResourceLimits
import Synchronization

/// The way to the client of a request: its socket, or the call in which another member forwards the request.
protocol FHIRConnection: AnyObject, Sendable {
    var peer: SocketAddress? { get }
    /// Whether the client uses TLS.
    var isSecure: Bool { get }

    /// The whole body, which is reserved in `memory` until this returns. It is called at most once.
    ///
    /// - Parameter isAwaited: the client waits for `100 Continue`.
    func receiveBody(bytesMax: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        async -> Result<ByteBuffer, BodyFailure>

    /// In place of `receiveBody`: the next `count` bytes of the body, or fewer at its end.
    func receivePiece(of count: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        async -> Result<ByteBuffer, BodyFailure>

    /// Runs `body` in a task that is cancelled when the client goes away.
    func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
        -> Value

    /// Has `body` called if the client goes away during this request. `whileConnected` replaces it.
    func onLeaving(_ body: @escaping @Sendable () -> Void)

    /// Ends the response so that it does not look complete.
    func abort()
}

extension FHIRConnection {
    func onLeaving(_ body: @escaping @Sendable () -> Void) {}
}

final class SocketConnection: FHIRConnection {
    let peer: SocketAddress?
    let isSecure: Bool
    let exchange: ServerExchange

    init(_ exchange: ServerExchange, peer: SocketAddress?, isSecure: Bool) {
        (self.exchange, self.peer, self.isSecure) = (exchange, peer, isSecure)
    }

    /// The server has the same memory budget.
    func receiveBody(bytesMax: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        async -> Result<ByteBuffer, BodyFailure>
    {
        await withUnsafeContinuation { continuation in
            exchange.receiveBody(bytesMax: bytesMax, isAwaited: isAwaited, within: time) {
                continuation.resume(returning: $0)
            }
        }
    }

    func receivePiece(of count: Int, isAwaited: Bool, within time: Duration, memory: MemoryBudget)
        async -> Result<ByteBuffer, BodyFailure>
    {
        await withUnsafeContinuation { continuation in
            exchange.receiveBody(bytesMax: count, isPiece: true, isAwaited: isAwaited, within: time)
            {
                continuation.resume(returning: $0)
            }
        }
    }

    func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
        -> Value
    {
        // The connection may keep the task after the request, so the task must not keep the value: a streamed response
        // holds the caller's admission.
        let result = Mutex<Value?>(nil)
        // A new task inherits no executor, and would take a brief request off its event loop.
        let executor: (any TaskExecutor)? =
            exchange.eventLoop.inEventLoop ? EventLoopExecutor(exchange.eventLoop) : nil
        let task = Task<Void, Never>(executorPreference: executor) {
            let value: Value = await body()
            result.withLock { $0 = value }
        }
        exchange.onDisconnect { task.cancel() }
        defer { exchange.onDisconnect(nil) }
        await task.value
        guard let value = result.withLock({ $0.take() }) else {
            preconditionFailure("a task ended without its value")
        }
        return value
    }

    func onLeaving(_ body: @escaping @Sendable () -> Void) { exchange.onDisconnect(body) }

    func abort() { exchange.abort() }
}
