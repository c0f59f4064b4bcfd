import NIOCore
import NIOPosix
import RPC
import Synchronization
import WireProtocol

/// Takes the gets and writes of all tasks to one server on one stream: those that are asked for before the
/// event loop comes round are one message (`spine.v1.Records/Pipeline`). Each ends as a call of its own
/// would, so that whoever asks need not know: a stream that breaks ends those under way in UNAVAILABLE, and
/// the next one opens another.
///
/// Invariants:
/// 1. Whoever asks is answered once. Until then the operation is in `waiting` or in `sent`.
/// 2. While `isOpen`, `ended` is still to come.
/// 3. What has been sent stays in `sent` until the server has answered it, whether anybody waits for that or
///    not: a server that takes nothing is sent no more than `sentMax`.
final class RecordPipeline: RPCDuplexHandler {
    /// Larger requests are calls of their own, so that they hold up no others.
    static let requestBytesMax = 256 << 10
    /// Operations under way: as many as a server takes without a pause. Others wait.
    private static let sentMax = 1_000
    /// Operations that wait; another is a call of its own.
    private static let waitingMax = 16_384
    /// At which a message ends.
    private static let messageBytes = 512 << 10

    private typealias Outcome = Result<ByteBuffer, RPCClientError>

    private struct Operation {
        var number: UInt64
        var kind: PipelineMessages.Kind
        var request: ByteBuffer
        var deadline: NIODeadline
        /// Nil: nobody waits any more.
        var waiter: CheckedContinuation<Outcome?, Never>?
    }

    private struct State {
        var waiting = CircularBuffer<Operation>()
        var sent: [UInt64: Operation] = [:]
        var nextNumber: UInt64 = 1
        var isOpen = false
        var call: RPCDuplexCall?
        /// The server has answered an operation on the stream that is open.
        var hasAnswered = false
        /// The server has calls only.
        var isUnsupported = false
        var timer: Scheduled<Void>?
        var timerFires = NIODeadline.distantFuture

        /// Takes the waiter from an operation that is given up.
        mutating func giveUp(_ number: UInt64) -> (Operation, wasSent: Bool)? {
            if let operation = sent[number] {
                sent[number]?.waiter = nil
                sent[number]?.request = ByteBuffer()
                return (operation, true)
            }
            guard let place = waiting.firstIndex(where: { $0.number == number }) else { return nil }
            return (waiting.remove(at: place), false)
        }
    }

    private let metadata: RPCMetadata
    private let login: Login
    private let eventLoop = MultiThreadedEventLoopGroup.singleton.next()
    private let state = Mutex(State())

    init(metadata: RPCMetadata, login: Login = Login(nil)) {
        self.metadata = metadata
        self.login = login
    }

    /// Nil: it is to be a call of its own, and has certainly not been done.
    func ask(
        _ path: String, _ request: ByteBuffer, timeout: Duration, over rpc: RPCClient
    ) async throws(RPCClientError) -> ByteBuffer? {
        guard let kind = PipelineMessages.Kind(path: path),
            request.readableBytes <= Self.requestBytesMax
        else { return nil }
        let number = state.withLock { state -> UInt64? in
            guard !state.isUnsupported, state.waiting.count < Self.waitingMax else { return nil }
            defer { state.nextNumber += 1 }
            return state.nextNumber
        }
        guard let number else { return nil }
        let deadline = NIODeadline.now() + TimeAmount(timeout)
        let outcome = await withTaskCancellationHandler {
            await withCheckedContinuation { (waiter: CheckedContinuation<Outcome?, Never>) in
                add(
                    Operation(
                        number: number, kind: kind, request: request, deadline: deadline,
                        waiter: waiter), rpc)
                // Cancelled before there was anything to cancel.
                if Task.isCancelled { cancel(number) }
            }
        } onCancel: {
            cancel(number)
        }
        return try outcome?.get()
    }

    private func add(_ operation: Operation, _ rpc: RPCClient) {
        let (mustOpen, call) = state.withLock { state in
            state.waiting.append(operation)
            defer { state.isOpen = true }
            return (!state.isOpen, state.call)
        }
        watch(operation.deadline)
        if mustOpen {
            let call = rpc.duplex(
                MethodPath.Records.pipeline, metadata: login.adding(to: metadata), handler: self)
            state.withLock { $0.call = call }
            call.start()
        } else {
            // Without a call it is being opened, and begins with all that waits.
            call?.send()
        }
    }

    private func cancel(_ number: UInt64) {
        guard let (operation, wasSent) = state.withLock({ $0.giveUp(number) }) else { return }
        operation.waiter?.resume(
            returning: .failure(
                RPCClientError(
                    status: RPCStatus(.cancelled, "cancelled by the caller"), wasSent: wasSent)))
    }

    // MARK: The stream, on its event loop

    func nextMessage() -> ByteBuffer? {
        state.withLock { state in
            var message = ByteBuffer()
            while state.sent.count < Self.sentMax, message.readableBytes < Self.messageBytes,
                let operation = state.waiting.popFirst()
            {
                PipelineMessages.append(
                    operation.kind, operation.number, operation.request, to: &message)
                state.sent[operation.number] = operation
            }
            return message.readableBytes > 0 ? message : nil
        }
    }

    func received(message: ByteBuffer) {
        guard let answers = PipelineMessages.answers(message) else {
            // With the call those under way end, too.
            let call = state.withLock { $0.call }
            call?.cancel()
            return
        }
        var answered: [(Operation, Outcome)] = []
        let call = state.withLock { state in
            state.hasAnswered = true
            for answer in answers {
                guard let operation = state.sent.removeValue(forKey: answer.number) else {
                    continue
                }
                let outcome: Outcome
                switch answer.result {
                case .success(let done)? where done.kind == operation.kind:
                    outcome = .success(done.message)
                case .failure(let status)?:
                    outcome = .failure(RPCClientError(status: status, wasSent: true))
                // One bit makes a get of a write on its way: its answer would look like the write's.
                case .success?, nil:
                    let status = RPCStatus(.unknown, "the response does not match the request")
                    outcome = .failure(RPCClientError(status: status, wasSent: true))
                }
                answered.append((operation, outcome))
            }
            return state.waiting.isEmpty ? nil : state.call
        }
        for (operation, outcome) in answered { operation.waiter?.resume(returning: outcome) }
        call?.send()
    }

    func ended(_ error: RPCClientError?) {
        let error =
            error
            ?? RPCClientError(
                status: RPCStatus(.unavailable, "the server closed it"), wasSent: true)
        let (waiting, sent, hasAnswered) = state.withLock { state in
            state.isOpen = false
            state.call = nil
            state.isUnsupported = error.status.code == .unimplemented && !state.hasAnswered
            defer { (state.waiting, state.sent, state.hasAnswered) = ([], [:], false) }
            return (state.waiting, state.sent, state.hasAnswered)
        }
        let isUnsupported = error.status.code == .unimplemented && !hasAnswered
        let unanswered = error.ofOperationsUnderWay(hasAnswered)
        for operation in sent.values {
            operation.waiter?.resume(returning: isUnsupported ? nil : .failure(unanswered))
        }
        // A stream that access control has refused would refuse these too, at every endpoint.
        let isDenied =
            !hasAnswered
            && [.invalidArgument, .permissionDenied, .unauthenticated].contains(error.status.code)
        let unsent = RPCClientError(status: error.status, wasSent: isDenied && error.wasSent)
        for operation in waiting {
            operation.waiter?.resume(returning: isUnsupported ? nil : .failure(unsent))
        }
    }

    // MARK: Deadlines

    /// One timer, set to the earliest deadline that was ever waited for: it is not moved when that operation
    /// ends first, since most do.
    private func watch(_ deadline: NIODeadline) {
        state.withLock { state in
            guard deadline < state.timerFires else { return }
            state.timer?.cancel()
            state.timerFires = deadline
            state.timer = eventLoop.scheduleTask(deadline: deadline) { [weak self] in
                self?.timerFired()
            }
        }
    }

    private func timerFired() {
        let now = NIODeadline.now()
        let (passed, next) = state.withLock { state in
            state.timerFires = .distantFuture
            let open = state.waiting.map(\.self) + state.sent.values.filter { $0.waiter != nil }
            let passed = open.filter { $0.deadline <= now }.compactMap { state.giveUp($0.number) }
            return (passed, open.map(\.deadline).filter { $0 > now }.min())
        }
        for (operation, wasSent) in passed {
            operation.waiter?.resume(
                returning: .failure(
                    RPCClientError(
                        status: RPCStatus(.deadlineExceeded, "deadline exceeded"), wasSent: wasSent)
                ))
        }
        if let next { watch(next) }
    }
}

extension RPCClientError {
    /// Of one call alone a refusal says that nothing was done. Of a stream it says that of the last message at
    /// most, and nothing at all once the server has answered: what was taken before may have been done.
    fileprivate func ofOperationsUnderWay(_ hasAnswered: Bool) -> RPCClientError {
        switch status.code {
        case .resourceExhausted: break
        case .invalidArgument, .notFound, .alreadyExists, .permissionDenied, .failedPrecondition,
            .outOfRange, .unimplemented, .unauthenticated:
            if !hasAnswered { return self }
        case .ok, .cancelled, .unknown, .deadlineExceeded, .aborted, .internalError, .unavailable,
            .dataLoss:
            return self
        }
        return RPCClientError(
            status: RPCStatus(.unavailable, "the stream has ended: \(status.message)"),
            wasSent: true)
    }
}
