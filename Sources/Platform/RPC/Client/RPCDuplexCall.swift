import NIOCore

/// The client's side of a call in which both sides stream. All methods are called on the client's event loop
/// (`ended` at once, on the thread that calls `start`, when the client is closed), in order, and must not
/// block.
package protocol RPCDuplexHandler: AnyObject, Sendable {
    /// What is to be sent next; nil: nothing now. Asked when the call is opened and after each
    /// `RPCDuplexCall.send`, until it is nil: all that has gathered by then may be one message.
    ///
    /// What the server's window has no room for waits here: the handler bounds it.
    func nextMessage() -> ByteBuffer?
    func received(message: ByteBuffer)
    /// Called once. Nil: the server's status was OK.
    func ended(_ error: RPCClientError?)
}

/// Any thread.
package struct RPCDuplexCall: Sendable {
    private let call: ClientCall
    private let core: ClientCore
    private let handler: any RPCDuplexHandler

    init(call: ClientCall, core: ClientCore, handler: any RPCDuplexHandler) {
        self.call = call
        self.core = core
        self.handler = handler
    }

    /// To be called once.
    package func start() { core.submit(.start(call, .duplex(handler))) }

    /// The handler has something to send.
    package func send() { core.submit(.send(call)) }

    package func cancel() { core.submit(.cancel(call)) }
}
