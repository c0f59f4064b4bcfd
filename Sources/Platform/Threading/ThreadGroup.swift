import Synchronization

/// Dedicated threads that are joined together.
package final class ThreadGroup: Sendable {
    private let threads = Mutex<[DedicatedThread]>([])

    package init() {}

    /// - Parameter name: at most 15 bytes.
    package func start(_ name: String, _ body: @escaping @Sendable () -> Void) {
        let thread = DedicatedThread(name: name, body)
        threads.withLock { $0.append(thread) }
    }

    package func add(_ started: [DedicatedThread]) { threads.withLock { $0 += started } }

    /// Waits until all threads started so far have ended.
    package func join() async {
        let started = threads.withLock { threads in
            defer { threads = [] }
            return threads
        }
        await withCheckedContinuation { continuation in
            // Joining blocks, so it gets a thread of its own.
            _ = DedicatedThread(name: "spine-join") {
                for thread in started { thread.join() }
                continuation.resume()
            }
        }
    }
}
