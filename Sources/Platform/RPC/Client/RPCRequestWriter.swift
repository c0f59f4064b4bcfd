import NIOCore
import Synchronization

/// The requests of a call that `RPCClient.bidirectional` has opened. Any thread; one thread's messages keep their order.
package struct RPCRequestWriter: Sendable {
    /// The messages that HTTP/2 has not been given yet.
    final class Queue: Sendable {
        /// A nil message ends the requests.
        typealias Item = (message: ByteBuffer?, sent: @Sendable () -> Void)

        let items = Mutex<[Item]>([])

        func take() -> [Item] {
            items.withLock { items in
                defer { items = [] }
                return items
            }
        }
    }

    let queue: Queue
    let call: ClientCall
    let core: ClientCore

    /// The caller bounds what waits.
    ///
    /// - Parameter sent: called on the client's event loop once the server's window has taken the message. It may never
    ///   be called if the call ends first.
    package func write(_ message: ByteBuffer, sent: @escaping @Sendable () -> Void) {
        add((message, sent))
    }

    /// No message may follow.
    package func finish() { add((nil, {})) }

    private func add(_ item: Queue.Item) {
        queue.items.withLock { $0.append(item) }
        core.submit(.send(call))
    }
}
