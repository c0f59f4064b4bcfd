import Glibc
import Synchronization
import Threading

/// Tells a thread that computes from one that waits for a disk, by its CPU time. Any thread.
final class ProcessorUse: Sendable {
    /// A thread is busy with one part in so many of a processor. One on an overloaded machine gets more, and one that
    /// waits for a sick disk uses less.
    private static let shareMin: UInt64 = 50
    /// A shorter time proves nothing, because the scheduler may have passed the thread over.
    private static let windowNanosecondsMin: UInt64 = 200_000_000

    private typealias Sample = (at: UInt64, used: UInt64)

    private let state = Mutex<(clock: clockid_t?, samples: [Sample])>((nil, []))
    private let isQueued = Atomic<Bool>(false)

    /// The thread counts as busy while it waits for another thread's work.
    func whileQueued(_ wait: () -> Void) {
        isQueued.store(true, ordering: .relaxed)
        wait()
        isQueued.store(false, ordering: .relaxed)
    }

    /// Measures the calling thread from now on.
    func attach() {
        var clock = clockid_t()
        guard pthread_getcpuclockid(pthread_self(), &clock) == 0 else { return }
        state.withLock { $0.clock = clock }
    }

    /// Call it about twice a second.
    func sample() {
        guard let now = read() else { return }
        state.withLock { $0.samples = $0.samples.suffix(1) + [now] }
    }

    /// Whether the thread has computed since the last sample that is old enough.
    var isBusy: Bool {
        if isQueued.load(ordering: .relaxed) { return true }
        let samples: [Sample] = state.withLock { $0.samples }
        guard let now = read(),
            let start = samples.last(where: { now.at >= $0.at + Self.windowNanosecondsMin })
        else { return false }
        return now.used >= start.used + (now.at - start.at) / Self.shareMin
    }

    private func read() -> Sample? {
        var time = timespec()
        guard let clock = state.withLock({ $0.clock }), clock_gettime(clock, &time) == 0 else {
            return nil
        }
        return (monotonicNanoseconds(), UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }
}
