import FHIRDatabase
import NIOCore
import Synchronization

/// Runs each job at once in a task on one event loop, and keeps the task for a later job. A new task would allocate its
/// stack again, a kilobyte at a time.
///
/// The tasks are detached, so a job has no task-local values. A job must not cancel its own task.
final class TaskPool: Sendable {
    /// A further task ends with its job.
    static let idleTasksMax: Int = 32

    private struct Job: Sendable {
        let run: @Sendable () async -> Void
    }

    /// It is resumed with nil to end its task.
    private typealias Waiter = UnsafeContinuation<Job?, Never>

    private struct State {
        /// A task has been created for each.
        var unstarted: [Job] = []
        /// The last one's stack is the most likely to be in the CPU's caches.
        var idle: [Waiter] = []
        var isClosed: Bool = false
    }

    /// The tasks refer only to this, so they do not keep the pool alive.
    private final class Shared: Sendable {
        let state = Mutex(State())

        /// Returns false if the task must end. Nothing of the job outlasts the call.
        func runNextJob() async -> Bool {
            let job: Job? = await withUnsafeContinuation { (waiter: Waiter) in add(waiter) }
            guard let job else { return false }
            await job.run()
            return true
        }

        private func add(_ waiter: Waiter) {
            let (job, waits): (Job?, Bool) = state.withLock { state -> (Job?, Bool) in
                if !state.unstarted.isEmpty { return (state.unstarted.removeFirst(), false) }
                if state.isClosed || state.idle.count >= TaskPool.idleTasksMax {
                    return (nil, false)
                }
                state.idle.append(waiter)
                return (nil, true)
            }
            if !waits { waiter.resume(returning: job) }
        }
    }

    private let executor: EventLoopExecutor
    private let shared = Shared()

    /// - Parameter loop: it must outlast the pool.
    init(on loop: any EventLoop) { executor = EventLoopExecutor(loop) }

    deinit {
        let waiters: [Waiter] = shared.state.withLock { state -> [Waiter] in
            defer { (state.idle, state.isClosed) = ([], true) }
            return state.idle
        }
        for waiter in waiters { waiter.resume(returning: nil) }
    }

    var idleTasks: Int { shared.state.withLock { $0.idle.count } }

    func run(_ body: @escaping @Sendable () async -> Void) {
        let job = Job(run: body)
        let waiter: Waiter? = shared.state.withLock { state -> Waiter? in
            if let waiter = state.idle.popLast() { return waiter }
            state.unstarted.append(job)
            return nil
        }
        if let waiter { return waiter.resume(returning: job) }
        Task.detached(executorPreference: executor) { [shared] in
            while await shared.runNextJob() {}
        }
    }
}
