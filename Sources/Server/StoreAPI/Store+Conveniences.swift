import RecordModel
import RecordStore
import ResourceLimits

extension Store {
    package func submit(
        _ body: Command.Body, _ context: RequestContext
    ) async -> Result<CommandOutcome, NodeError> {
        await withCheckedContinuation { continuation in
            submit(body, context) { continuation.resume(returning: $0) }
        }
    }

    /// Runs a short read on a read thread.
    package func value<Value: Sendable>(
        _ mode: ReadMode, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) -> Value
    ) async -> Result<Value, NodeError> {
        await withCheckedContinuation { continuation in
            read(mode, context) { continuation.resume(returning: $0.map(body)) }
        }
    }

    /// `read`, followed by `scan`.
    package func scan<Value: Sendable>(
        mode: ReadMode, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        read(mode, context) { scan($0, context, body, completion: completion) }
    }

    /// A response beyond the memory budget, or the limit of one request, could never be sent, so it is not built.
    package var answerLimits: AnswerLimits {
        let memory: MemoryBudget = limits.memory
        return AnswerLimits(
            bytesMax: min(AnswerLimits.read.bytesMax, memory.limitBytes, memory.requestBytesMax / 2)
        )
    }

    /// `scan` for a body that builds a response. Its records and their encoding count towards the memory budget while
    /// they are gathered, and a range that does not fit fails as `overloaded`.
    package func scanForResponse<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        // A read of one key is the most frequent, and is bounded.
        guard !context.isBrief else { return scan(found, context, body, completion: completion) }
        let charge = MemoryCharge(to: RequestAccount(in: limits.memory))
        scan(found, context) { reader throws(RecordReadFailure) in
            // The connection reserves the response, and an attempt that is given up may wait long for the next.
            defer { charge.release() }
            var metered: RecordReader = reader
            metered.mayHold = { charge.resize(to: 2 * $0) == nil }
            return try body(metered)
        } completion: { result in
            if case .failure(.refused(.answerTooLarge)) = result,
                charge.account.takeRefusal() == .overload
            {
                return completion(.failure(.overloaded))
            }
            completion(result)
        }
    }

    /// A scan. Cancelling the task cancels the request, which stops the scan.
    package func scan<Value: Sendable>(
        _ keyspace: KeyspaceID, mode: ReadMode = .linearizable, for origin: HTTPRequestOrigin,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async -> Result<Value, NodeError> {
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                scan(
                    mode: mode, RequestContext(origin, keyspace: keyspace), body,
                    completion: { continuation.resume(returning: $0) })
            }
        } onCancel: {
            origin.cancel()
        }
    }
}
