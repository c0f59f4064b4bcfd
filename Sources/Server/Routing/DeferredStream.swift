import NIOCore
import RPC

/// A stream whose messages wait until its handler is known. Event loop only.
final class DeferredStream: RPCStreamHandler, @unchecked Sendable {
    private let writer: RPCStreamWriter
    private var handler: (any RPCStreamHandler)?
    private var (isCancelled, owesHalfClose) = (false, false)

    init(_ writer: RPCStreamWriter) {
        self.writer = writer
        writer.holdReading(true, by: .routing)
    }

    func begin(_ make: () -> any RPCStreamHandler) {
        guard !isCancelled else { return }
        handler = make()
        writer.holdReading(false, by: .routing)
        if owesHalfClose { handler?.receivedHalfClose() }
    }

    func received(message: ByteBuffer) { handler?.received(message: message) }
    func becameWritable() { handler?.becameWritable() }

    func receivedHalfClose() {
        if let handler { handler.receivedHalfClose() } else { owesHalfClose = true }
    }

    func cancelled() {
        isCancelled = true
        handler.take()?.cancelled()
    }
}
