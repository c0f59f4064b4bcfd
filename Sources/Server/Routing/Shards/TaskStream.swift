import NIOCore
import RPC

/// A bidirectional call that a task serves. The call ends when the task does.
final class TaskStream: RPCStreamHandler {
    /// The client's next message is read only when the task asks for it.
    struct Requests {
        fileprivate var messages: AsyncStream<ByteBuffer>.Iterator
        fileprivate let writer: RPCStreamWriter
        /// Makes `next` return nil, from any task.
        let stop: @Sendable () -> Void

        /// nil after the client's last message, or if the call is cancelled.
        mutating func next() async -> ByteBuffer? {
            guard let message = await messages.next() else { return nil }
            writer.resumeReading()
            return message
        }
    }

    private let writer: RPCStreamWriter
    private let messages: AsyncStream<ByteBuffer>.Continuation
    private let task: Task<Void, Never>

    init(_ writer: RPCStreamWriter, _ serve: @escaping @Sendable (Requests) async throws -> Void) {
        self.writer = writer
        let (stream, continuation) = AsyncStream.makeStream(of: ByteBuffer.self)
        messages = continuation
        task = Task {
            do {
                try await serve(
                    Requests(messages: stream.makeAsyncIterator(), writer: writer) {
                        continuation.finish()
                    })
                writer.finish()
            } catch {
                writer.finish(ShardedCall.status(of: error))
            }
        }
    }

    func received(message: ByteBuffer) {
        writer.pauseReading()
        messages.yield(message)
    }

    func receivedHalfClose() { messages.finish() }
    func cancelled() { task.cancel() }
}

extension RPCStreamWriter {
    /// Waits until the client has taken most of what was written.
    func drain() async throws {
        while !isWritable {
            guard !isClosed else { throw CancellationError() }
            try await Task.sleep(for: Relay.writablePollInterval)
        }
    }
}
