import Glibc

/// Runs blocking or long work on a thread of its own, so that the cooperative pool stays free. The work is not
/// cancelled with the task.
///
/// - Parameter isBackground: run at a lower scheduling priority than client requests.
package func offload<Value: Sendable>(
    isBackground: Bool = false, _ work: @escaping @Sendable () throws -> Value
) async throws -> Value {
    try await withCheckedThrowingContinuation { continuation in
        _ = DedicatedThread(name: "spine-offload") {
            // On Linux the nice value belongs to the thread.
            if isBackground { _ = nice(10) }
            continuation.resume(with: Result { try work() })
        }
    }
}
