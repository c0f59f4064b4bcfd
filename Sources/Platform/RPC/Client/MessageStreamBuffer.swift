import NIOCore
import ResourceLimits
import Synchronization

/// The messages of a streaming answer that came and have not been consumed: filled on the event
/// loop, emptied by the one reader. The client's window bounds it.
///
/// Its messages wait for a reader who may never come, so a full memory budget can evict them, which ends the stream.
final class MessageStreamBuffer: Sendable {
    typealias Outcome = Result<ByteBuffer?, RPCClientError>

    private struct State {
        var messages = CircularBuffer<ByteBuffer>()
        var bytes = 0
        /// Set at the end; the error is nil when the status was OK.
        var isFinished = false
        var error: RPCClientError?
        var reader: CheckedContinuation<Outcome, Never>?
        var reservation: MemoryReservation?
        /// The size of a message that cannot arrive whole until the reader goes on.
        var heldUpBytes: Int = 0

        mutating func popFirst() -> ByteBuffer? {
            guard let message = messages.popFirst() else { return nil }
            bytes -= message.readableBytes
            reservation?.forceResize(to: bytes + heldUpBytes)
            return message
        }
    }

    private let bytesLow: Int
    private let bytesHigh: Int
    private let state = Mutex(State())

    init(windowBytes: Int) {
        bytesHigh = windowBytes
        bytesLow = windowBytes / 2
    }

    /// Whether the reader is so far behind that the server must wait.
    var isFull: Bool { state.withLock { $0.bytes >= bytesHigh } }

    /// Call it before the first message.
    ///
    /// - Parameter cancel: ends the call after an eviction.
    func charge(to budget: MemoryBudget, cancel: @escaping @Sendable () -> Void) {
        let reservation = MemoryReservation(.sending, in: budget, canWait: true) { [weak self] in
            // The thread that evicts may hold the lock of another buffer.
            Task { [weak self] in if self?.dropIfEvicted() == true { cancel() } }
        }
        state.withLock { $0.reservation = reservation }
    }

    /// Reserves a message that begins to arrive while the buffer `isFull`.
    ///
    /// - Returns: false if it does not fit.
    func reserve(heldUp bytes: Int) -> Bool {
        state.withLock { state in
            guard state.reservation?.resize(to: state.bytes + bytes) != false else { return false }
            state.heldUpBytes = bytes
            return true
        }
    }

    private func dropIfEvicted() -> Bool {
        state.withLock { state in
            guard let reservation = state.reservation, reservation.isEvicted else { return false }
            let status = RPCStatus(
                dropping: state.bytes + state.heldUpBytes, in: reservation.budget)
            let error = RPCClientError(status: status, wasSent: true)
            state.reader.take()?.resume(returning: .failure(error))
            state = State(isFinished: true, error: error)
            return true
        }
    }

    func push(_ message: ByteBuffer) {
        let reader = state.withLock { state -> CheckedContinuation<Outcome, Never>? in
            guard !state.isFinished else { return nil }
            state.heldUpBytes = 0
            defer { state.reservation?.forceResize(to: state.bytes) }
            if let reader = state.reader {
                state.reader = nil
                return reader
            }
            state.messages.append(message)
            state.bytes += message.readableBytes
            return nil
        }
        reader?.resume(returning: .success(message))
    }

    func finish(_ error: RPCClientError?) {
        let reader = state.withLock { state -> CheckedContinuation<Outcome, Never>? in
            guard !state.isFinished else { return nil }
            (state.isFinished, state.error, state.heldUpBytes) = (true, error, 0)
            state.reservation?.forceResize(to: state.bytes)
            defer { state.reader = nil }
            return state.reader
        }
        reader?.resume(returning: error.map(Outcome.failure) ?? .success(nil))
    }

    /// The next message; nil at a good end.
    ///
    /// - Returns: besides, whether enough was consumed for the server to go on.
    func next() async -> (Outcome, drained: Bool) {
        if let taken = takeNow() { return taken }
        let outcome = await withCheckedContinuation { continuation in
            let now = state.withLock { state -> Outcome? in
                precondition(state.reader == nil, "two readers of one message stream")
                if let message = state.popFirst() { return .success(message) }
                if state.isFinished {
                    return state.error.map(Outcome.failure) ?? .success(nil)
                }
                state.reader = continuation
                return nil
            }
            if let now { continuation.resume(returning: now) }
        }
        return (outcome, false)
    }

    private func takeNow() -> (Outcome, drained: Bool)? {
        state.withLock { state in
            let before = state.bytes
            guard let message = state.popFirst() else { return nil }
            return (.success(message), before > bytesLow && state.bytes <= bytesLow)
        }
    }
}
