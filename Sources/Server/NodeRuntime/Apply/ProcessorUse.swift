import Glibc
import Synchronization
import Threading

/// Tells a thread that computes, or waits for a processor, from one that waits for a disk. Any thread.
final class ProcessorUse: Sendable {
    enum State {
        case computing
        /// It is ready to run, but the kernel gives it little time.
        case starved
        /// It waits for something other than a processor.
        case blocked
    }

    /// A thread is computing with one part in so many of a processor. One that waits for a sick disk uses less.
    private static let shareMin: UInt64 = 50
    /// A shorter time proves nothing, because the scheduler may have passed the thread over.
    private static let windowNanosecondsMin: UInt64 = 200_000_000

    private struct Sample {
        var at: UInt64
        var used: UInt64
        /// The kernel adds a wait for a processor only when that ends.
        var queued: UInt64
        var isRunnable: Bool
    }

    private let thread = Mutex<(clock: clockid_t, folder: String)?>(nil)
    private let samples = Mutex<[Sample]>([])
    private let isQueued = Atomic<Bool>(false)

    /// The thread counts as computing while it waits for another thread's work.
    func whileQueued(_ wait: () -> Void) {
        isQueued.store(true, ordering: .relaxed)
        wait()
        isQueued.store(false, ordering: .relaxed)
    }

    /// Measures the calling thread from now on.
    func attach() {
        var clock = clockid_t()
        guard pthread_getcpuclockid(pthread_self(), &clock) == 0 else { return }
        let id: UInt64 = kernelNumber(in: "/proc/thread-self/stat", at: 0) ?? 0
        thread.withLock { $0 = (clock, "/proc/self/task/\(id)") }
    }

    /// Call it about twice a second.
    ///
    /// - Returns: the `state` before the new sample.
    @discardableResult func sample() -> State {
        guard let now = read() else { return .blocked }
        defer { samples.withLock { $0 = $0.suffix(1) + [now] } }
        return state(at: now)
    }

    /// Since the last sample that is old enough.
    var state: State { read().map(state(at:)) ?? .blocked }

    private func state(at now: Sample) -> State {
        if isQueued.load(ordering: .relaxed) { return .computing }
        let earlier: [Sample] = samples.withLock { $0 }
        guard let start = earlier.last(where: { now.at >= $0.at + Self.windowNanosecondsMin })
        else { return .blocked }
        let (window, used) = (now.at - start.at, now.used - min(start.used, now.used))
        let hasQueued: Bool = now.queued >= start.queued + window / 2
        if used < window / 4, hasQueued || start.isRunnable && now.isRunnable { return .starved }
        return used >= window / Self.shareMin ? .computing : .blocked
    }

    private func read() -> Sample? {
        var time = timespec()
        guard let (clock, folder) = thread.withLock({ $0 }), clock_gettime(clock, &time) == 0
        else { return nil }
        return Sample(
            at: monotonicNanoseconds(),
            used: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec),
            queued: kernelNumber(in: folder + "/schedstat", at: 1) ?? 0,
            isRunnable: Self.isRunnable(folder))
    }

    /// By the field after the thread's name (proc_pid_stat(5)).
    private static func isRunnable(_ folder: String) -> Bool {
        let file: Int32 = open(folder + "/stat", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return false }
        defer { close(file) }
        var text = [UInt8](repeating: 0, count: 64)
        _ = Glibc.read(file, &text, text.count)
        return text.lastIndex(of: UInt8(ascii: ")")).flatMap { text.dropFirst($0 + 2).first }
            == UInt8(ascii: "R")
    }
}
