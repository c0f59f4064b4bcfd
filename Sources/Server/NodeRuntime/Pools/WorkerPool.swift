import Dispatch
import NIOCore
import RocksDBEngine
import Synchronization
import Threading

/// Independent jobs that are queued together.
protocol JobBatch: Sendable {
    var count: Int { get }
}

/// Threads for jobs that may wait for the disk (docs/decisions/0055-pools-follow-the-machine.md). A batch wakes one
/// thread. A thread that is about to wait for the disk wakes another for the remaining jobs, so cached data needs few.
///
/// Invariants:
/// 1. Each job runs once. Jobs are taken in the order of posting.
/// 2. While a job is queued, a thread is running or about to start, unless all `threadsMax` wait for the disk.
/// 3. Only the pool's threads start further ones. So `post` is brief, and no thread inherits a poster's priority.
final class WorkerPool<Batch: JobBatch>: Sendable {
    private struct State {
        var batches = CircularBuffer<Batch>()
        /// Within the first batch.
        var nextIndex = 0
        var queued = 0
        var threads = 1
        /// A stack, so that the thread with the warmest caches is woken first.
        var idle: [DispatchSemaphore] = []
        /// Threads that are neither idle nor waiting for the disk.
        var running = 1
        /// Running threads that have not looked at the queue yet.
        var waking = 1
        var busy = 0
        var isClosed = false
        var saturatedSince: UInt64?
        var saturatedNanoseconds: UInt64 = 0
    }

    private enum Step {
        case run(Batch, Int, wakes: DispatchSemaphore?, startsSpare: Bool)
        case sleep
        case end
    }

    /// Queued jobs for each running thread that justify waking one more.
    private static var jobsPerThread: Int { 32 }

    let name: String
    /// Batches that may wait; `post` refuses more.
    let capacity: Int
    private let threadsMax: Int
    private let runningMax: Int
    private let state = Mutex(State())

    /// - Parameter running: no thread is woken while so many are running.
    init(_ name: String, capacity: Int, threads: Int, running: Int = .max) {
        (self.name, self.capacity) = (name, capacity)
        (threadsMax, runningMax) = (threads, min(running, threads))
    }

    /// Call it once. Joining the group joins all threads of the pool.
    func start(in threads: ThreadGroup, _ job: @escaping @Sendable (Batch, Int) -> Void) {
        threads.start("spine-\(name)") { self.work(job) }
    }

    /// - Returns: false if the pool is full or closed.
    func post(_ batch: Batch) -> Bool {
        guard batch.count > 0 else { return true }
        var woken: DispatchSemaphore?
        defer { woken?.signal() }
        return state.withLock { state in
            guard !state.isClosed, state.batches.count < capacity else { return false }
            state.batches.append(batch)
            state.queued += batch.count
            woken = wake(&state)
            trackSaturation(&state)
            return true
        }
    }

    /// The queued jobs still run.
    func close() {
        state.withLock { state in
            state.isClosed = true
            state.running += state.idle.count
            state.waking += state.idle.count
            while let thread = state.idle.popLast() { thread.signal() }
        }
    }

    /// Batches with a job that has not begun.
    var count: Int { state.withLock { $0.batches.count } }

    var usage: PoolUsage {
        state.withLock { state in
            let lasting = state.saturatedSince.map { monotonicNanoseconds() - $0 } ?? 0
            return PoolUsage(
                name: name, started: state.threads, busy: state.busy,
                saturatedNanoseconds: state.saturatedNanoseconds + lasting)
        }
    }

    private func work(_ job: @escaping @Sendable (Batch, Int) -> Void) {
        let signal = DispatchSemaphore(value: 0)
        var spares: [DedicatedThread] = []
        DiskWaits.observe(diskWaitChanged) {
            var hasWoken = true
            while true {
                switch state.withLock({ next(&$0, for: signal, hasWoken: hasWoken) }) {
                case .run(let batch, let index, let woken, let startsSpare):
                    woken?.signal()
                    if startsSpare {
                        spares.append(DedicatedThread(name: "spine-\(name)") { self.work(job) })
                    }
                    job(batch, index)
                    hasWoken = false
                case .sleep:
                    signal.wait()
                    hasWoken = true
                case .end: return
                }
            }
        }
        for spare in spares { spare.join() }
    }

    private func next(_ state: inout State, for thread: DispatchSemaphore, hasWoken: Bool) -> Step {
        if hasWoken { state.waking -= 1 } else { state.busy -= 1 }
        defer { trackSaturation(&state) }
        // Threads return from the disk in bunches. Some excess costs less than putting them to sleep.
        let limit = hasWoken ? runningMax : 2 * runningMax
        guard state.running - state.waking <= limit, let batch = state.batches.first else {
            state.running -= 1
            if state.isClosed { return .end }
            state.idle.append(thread)
            return .sleep
        }
        let index = state.nextIndex
        state.nextIndex = (index + 1) % batch.count
        if state.nextIndex == 0 { state.batches.removeFirst() }
        state.queued -= 1
        state.busy += 1
        let woken = state.queued >= state.running * Self.jobsPerThread ? wake(&state) : nil
        let startsSpare = state.busy == state.threads && state.threads < threadsMax
        if startsSpare {
            state.threads += 1
            state.running += 1
            state.waking += 1
        }
        return .run(batch, index, wakes: woken, startsSpare: startsSpare)
    }

    /// Called by a thread of the pool, within a job.
    func diskWaitChanged(begins: Bool) {
        let woken = state.withLock { state in
            state.running += begins ? -1 : 1
            return begins ? wake(&state) : nil
        }
        woken?.signal()
    }

    /// - Returns: the thread to signal once the lock is released.
    private func wake(_ state: inout State) -> DispatchSemaphore? {
        guard state.queued > state.waking, state.running < runningMax,
            let thread = state.idle.popLast()
        else { return nil }
        state.running += 1
        state.waking += 1
        return thread
    }

    private func trackSaturation(_ state: inout State) {
        let isSaturated = state.busy == threadsMax && state.queued > 0
        guard isSaturated != (state.saturatedSince != nil) else { return }
        let now = monotonicNanoseconds()
        state.saturatedNanoseconds += now - (state.saturatedSince ?? now)
        state.saturatedSince = isSaturated ? now : nil
    }
}
