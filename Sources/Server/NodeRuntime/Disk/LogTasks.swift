import ReplicatedLog
import Synchronization

/// Appends that begin or remove a group, on their way to the log thread, which alone writes the log.
final class LogTasks: Sendable {
    typealias Task = (work: GroupAppend, done: @Sendable () -> Void)

    private let tasks = Mutex<[Task]>([])

    /// - Parameter done: called once the append is durable, and every batch that was posted before it.
    func add(_ work: GroupAppend, done: @escaping @Sendable () -> Void) {
        tasks.withLock { $0.append((work, done)) }
    }

    func take() -> [Task] {
        tasks.withLock { tasks in
            defer { tasks = [] }
            return tasks
        }
    }
}
