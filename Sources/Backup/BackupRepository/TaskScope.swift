import Synchronization

/// Owns tasks that outlive the call that starts them, such as read-ahead and uploads. A process must not exit while
/// they run: its exit handlers free OpenSSL's state under them.
package final class TaskScope: Sendable {
    private struct Child {
        var cancel: @Sendable () -> Void
        var join: @Sendable () async -> Void
    }

    @TaskLocal private static var current: TaskScope?

    private let state = Mutex<(nextID: Int, children: [Int: Child])>((0, [:]))

    /// Runs `body`, then cancels and awaits the tasks that it has left running.
    package static func run<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        let scope = TaskScope()
        do {
            let value = try await $current.withValue(scope) { try await body() }
            await scope.close()
            return value
        } catch {
            await scope.close()
            throw error
        }
    }

    /// Starts a task that belongs to the enclosing `run`, if there is one.
    package static func spawn<Value: Sendable>(
        _ work: @escaping @Sendable () async throws -> Value
    ) -> Task<Value, any Error> {
        guard let scope = current else { return Task { try await work() } }
        return scope.state.withLock { state in
            let id = state.nextID
            state.nextID += 1
            let task = Task {
                defer { scope.state.withLock { $0.children[id] = nil } }
                return try await work()
            }
            state.children[id] = Child(cancel: { task.cancel() }, join: { _ = await task.result })
            return task
        }
    }

    private func close() async {
        // A child may start others before it notices its cancellation.
        while case let children = state.withLock({ Array($0.children.values) }), !children.isEmpty {
            for child in children { child.cancel() }
            for child in children { await child.join() }
        }
    }
}

extension Task where Failure == any Error {
    /// Like `value`, but passes the caller's cancellation on to this task.
    package var cancellableValue: Success {
        get async throws {
            try await withTaskCancellationHandler {
                try await value
            } onCancel: {
                cancel()
            }
        }
    }
}
