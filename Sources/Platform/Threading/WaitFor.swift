import Dispatch
import Synchronization

/// Blocks the calling thread until asynchronous work has ended. Only for a thread of one's own, such as `offload` gives.
package func waitFor<Value: Sendable>(_ work: @escaping @Sendable () async throws -> Value) throws
    -> Value
{
    let (result, done) = (ResultSlot<Value>(), DispatchSemaphore(value: 0))
    Task {
        let outcome: Result<Value, any Error>
        do { outcome = .success(try await work()) } catch { outcome = .failure(error) }
        result.value.withLock { $0 = outcome }
        done.signal()
    }
    done.wait()
    return try result.value.withLock(\.self).get()
}

private final class ResultSlot<Value: Sendable>: Sendable {
    let value = Mutex<Result<Value, any Error>>(.failure(CancellationError()))
}
