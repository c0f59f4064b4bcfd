import NIOCore
import RPC
import Routing
import WireProtocol

/// A call in which the client or the server streams. What its client does is told to the node, in order.
final class MemoryStream: RPCStreamHandler {
    enum Event: Sendable {
        case message(ByteBuffer)
        /// The client has no more to ask.
        case halfClosed
        /// It has taken what was written.
        case writable
        /// Nobody reads any more.
        case closed
    }

    /// Never given twice while the node runs.
    let id: UInt64
    let writer: RPCStreamWriter
    private let tell: @Sendable (MemoryStream, Event) -> Void

    init(
        id: UInt64, writer: RPCStreamWriter,
        tell: @escaping @Sendable (MemoryStream, Event) -> Void
    ) {
        self.id = id
        self.writer = writer
        self.tell = tell
    }

    func received(message: ByteBuffer) { tell(self, .message(message)) }
    func receivedHalfClose() { tell(self, .halfClosed) }
    func becameWritable() { tell(self, .writable) }
    func cancelled() { tell(self, .closed) }

    func end(_ error: EtcdError) { writer.finish(RPCStatus(error)) }
}
