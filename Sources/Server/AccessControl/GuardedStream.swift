import NIOCore
import RPC
import Routing
import WireProtocol

/// Forwards a stream's messages to its handler, once the call is admitted and while the policy's lease is current.
/// Event loop only.
final class GuardedStream: RPCStreamHandler, @unchecked Sendable {
    private let controller: AccessController
    private let writer: RPCStreamWriter
    private let eventLoop: any EventLoop
    private var handler: (any RPCStreamHandler)?
    private var isDecided = false
    private var isHeld = false
    private var owesHalfClose = false

    init(controller: AccessController, writer: RPCStreamWriter, eventLoop: any EventLoop) {
        self.controller = controller
        self.writer = writer
        self.eventLoop = eventLoop
    }

    func holdUntilAdmitted() { if !isDecided { hold() } }

    /// - Parameter handler: nil if the call was denied.
    func admitted(_ handler: (any RPCStreamHandler)?) {
        (self.handler, isDecided) = (handler, true)
        if isHeld { release() }
    }

    func received(message: ByteBuffer) {
        guard controller.isEnabled, !controller.cache.current().isLeased else {
            handler?.received(message: message)
            return
        }
        hold()
        controller.cache.confirm { [self] result in
            eventLoop.execute { [self] in
                guard case .success = result else { return quorumLost() }
                handler?.received(message: message)
                release()
            }
        }
    }

    func quorumLost() {
        if let writes = handler as? any DrainingStream { return writes.stop(with: .noLeader) }
        writer.finish(RPCStatus(EtcdError.noLeader))
        cancelled()
    }

    func becameWritable() { handler?.becameWritable() }
    func cancelled() { handler.take()?.cancelled() }

    func receivedHalfClose() {
        if isHeld { owesHalfClose = true } else { handler?.receivedHalfClose() }
    }

    private func hold() {
        isHeld = true
        writer.holdReading(true)
    }

    private func release() {
        isHeld = false
        if owesHalfClose {
            owesHalfClose = false
            handler?.receivedHalfClose()
        }
        writer.holdReading(false)
    }
}
