import NIOCore
import NIOPosix
import RPC
import ResourceLimits

/// Gathers the body of a forwarded request.
enum BodyCollection {
    /// The whole body. Its bytes are reserved in `memory` until this returns.
    ///
    /// - Parameter isPiece: stops after `bytesMax`, and leaves the stream open.
    static func collect(
        _ body: AsyncThrowingStream<ByteBuffer, any Error>, upTo bytesMax: Int,
        isPiece: Bool = false,
        within time: Duration, memory: MemoryBudget = MemoryBudget()
    ) async -> Result<ByteBuffer, BodyFailure> {
        let (interruptions, interrupt) = AsyncStream<BodyFailure>.makeStream()
        let reservation = MemoryReservation(.receiving, in: memory) {
            interrupt.yield(.outOfMemory)
        }
        defer { reservation.forceResize(to: 0) }
        // The timer of a cancelled `Task.sleep` stays, and wakes two threads when it expires.
        let timer = MultiThreadedEventLoopGroup.singleton.any().scheduleTask(in: TimeAmount(time)) {
            _ = interrupt.yield(.tooSlow)
        }
        defer { timer.cancel() }
        return await withTaskGroup(of: Result<ByteBuffer, BodyFailure>.self) { group in
            group.addTask {
                var bytes = ByteBuffer()
                do {
                    for try await part in body {
                        let count: Int = bytes.readableBytes + part.readableBytes
                        guard count <= bytesMax else { return .failure(.tooLarge) }
                        guard reservation.resize(to: count) else { return .failure(.outOfMemory) }
                        bytes.writeImmutableBuffer(part)
                        if isPiece, count == bytesMax { return .success(bytes) }
                    }
                } catch { return .failure(.endedEarly) }
                // Cancellation ends the stream too.
                return Task.isCancelled ? .failure(.endedEarly) : .success(bytes)
            }
            group.addTask {
                for await cause in interruptions { return .failure(cause) }
                return .failure(.endedEarly)
            }
            defer { group.cancelAll() }
            return await group.next() ?? .failure(.endedEarly)
        }
    }
}
