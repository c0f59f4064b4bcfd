import NIOCore
import ResourceLimits

/// The way to the client of a request: its socket, or the call in which another member forwards the request.
protocol FHIRConnection: Sendable {
    var peer: SocketAddress? { get }
    /// Whether the client uses TLS.
    var isSecure: Bool { get }

    /// Called once, before the body is read.
    ///
    /// - Parameter isAwaited: the client waits for `100 Continue`.
    func requestBody(bytesMax: Int, isAwaited: Bool)

    /// Reads and drops the unread part of the last request of a connection. Hummingbird would leave
    /// it unread, and a client that sends everything before it reads would never see the response.
    func discardBody()

    /// Runs `body` in a task that is cancelled when the client goes away.
    func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
        -> Value

    /// Ends the response so that it does not look complete.
    func abort()

    /// Returns once the transport has seen all earlier writes, so that the next one waits if the client is behind.
    func settleWrites() async
}

extension FHIRConnection {
    /// For a transport whose writes wait by themselves.
    func settleWrites() async {}
}

struct SocketConnection: FHIRConnection {
    let channel: any Channel
    var isSecure = false
    var peer: SocketAddress?

    func requestBody(bytesMax: Int, isAwaited: Bool) {
        if isAwaited { channel.triggerUserOutboundEvent(ContinueEvent(), promise: nil) }
    }

    func discardBody() { channel.triggerUserOutboundEvent(DiscardBodyEvent(), promise: nil) }

    func whileConnected<Value: Sendable>(_ body: @escaping @Sendable () async -> Value) async
        -> Value
    {
        await DisconnectMonitor.run(on: channel, body)
    }

    func abort() { channel.abort() }

    /// A task can queue any number of writes before the event loop reports that the socket is full.
    func settleWrites() async {
        // It fails only if the event loop has shut down, and so does the next write.
        try? await channel.eventLoop.submit {}.get()
    }
}
