import RecordModel
import RecordStore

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
