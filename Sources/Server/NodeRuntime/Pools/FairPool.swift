import Synchronization
import Threading

/// Threads that serve single long reads in the order of a `FairQueue`.
final class FairPool: Sendable {
    /// Has a thread take whichever read is next by then.
    private struct Turn: JobBatch {
        var count: Int { 1 }
    }

    let capacity: Int
    private let threads: Int
    private let pool: WorkerPool<Turn>
    /// `unfinished` counts queued and running reads.
    private let state: Mutex<(queue: FairQueue<ReadWork>, unfinished: Int, isClosed: Bool)>

    init(_ name: String, capacity: Int, threads: Int) {
        (self.capacity, self.threads) = (capacity, threads)
        pool = WorkerPool(name, capacity: .max, threads: threads)
        state = Mutex((FairQueue(capacity: capacity), 0, false))
    }

    var count: Int { state.withLock { $0.queue.count } }
    var usage: PoolUsage { pool.usage }
    /// A further read would have to wait.
    var isBusy: Bool { state.withLock { $0.unfinished >= threads } }

    func start(in threads: ThreadGroup, _ serve: @escaping @Sendable (ReadWork) -> Void) {
        pool.start(in: threads) { [self] _, _ in
            let start: UInt64 = enduringNanoseconds()
            guard let (work, caller) = state.withLock({ $0.queue.take(now: start) }) else { return }
            serve(work)
            state.withLock {
                $0.queue.finished(caller, after: enduringNanoseconds() - start)
                $0.unfinished -= 1
            }
        }
    }

    /// - Parameter used: nanoseconds of work that the read's request has had.
    /// - Returns: false if the caller's share of the queue is full, or the pool is closed.
    func post(_ work: ReadWork, of caller: String = "", used: UInt64 = 0, deadline: UInt64 = .max)
        -> Bool
    {
        state.withLock { state in
            guard !state.isClosed,
                state.queue.add(
                    work, of: caller, work: used, now: enduringNanoseconds(), deadline: deadline)
            else { return false }
            state.unfinished += 1
            return pool.post(Turn())
        }
    }

    /// The queued reads still run.
    func close() {
        state.withLock { $0.isClosed = true }
        pool.close()
    }
}
