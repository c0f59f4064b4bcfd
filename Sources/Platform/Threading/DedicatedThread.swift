import Glibc
import Synchronization

/// A thread of our own, for work that blocks: fsyncs, long scans, the consensus loop. The
/// cooperative pool and the event loops never wait for these.
package final class DedicatedThread: Sendable {
    private struct Body: @unchecked Sendable {
        let run: @Sendable () -> Void
        let name: String
        let end: End
    }

    /// Of the thread's body and this object, the one that ends second frees the thread. glibc's `pthread_detach` reads
    /// freed memory if another thread calls it while the thread exits (its bug 19951).
    private final class End: Sendable {
        private let hasCome = Atomic<Bool>(false)
        func isSecond() -> Bool { hasCome.exchange(true, ordering: .acquiringAndReleasing) }
    }

    private let thread: Mutex<pthread_t?>
    private let end = End()

    /// - Parameter name: at most 15 bytes, as `ps -L` and `perf` show it.
    package init(name: String, _ run: @escaping @Sendable () -> Void) {
        precondition(name.utf8.count <= 15, "thread name \(name) is longer than 15 bytes")
        let box = Unmanaged.passRetained(Box(Body(run: run, name: name, end: end)))
        var thread = pthread_t()
        var attributes = pthread_attr_t()
        pthread_attr_init(&attributes)
        pthread_attr_setstacksize(&attributes, 8 << 20)
        let code = pthread_create(
            &thread, &attributes,
            { raw in
                // The closure is released first, since it may hold this object, or wait for the thread that does.
                if DedicatedThread.run(raw!).isSecond() { pthread_detach(pthread_self()) }
                return nil
            }, box.toOpaque())
        pthread_attr_destroy(&attributes)
        precondition(code == 0, "pthread_create of \(name) failed: \(code)")
        self.thread = Mutex(thread)
    }

    /// Nobody will wait for it: its stack goes with its end.
    deinit {
        if let mine = thread.withLock(\.self), end.isSecond() { pthread_join(mine, nil) }
    }

    @inline(never) private static func run(_ box: UnsafeMutableRawPointer) -> End {
        let body: Body = Unmanaged<Box>.fromOpaque(box).takeRetainedValue().body
        setName(body.name)
        body.run()
        return body.end
    }

    private final class Box {
        let body: Body
        init(_ body: Body) { self.body = body }
    }

    /// Waits for the thread's end. A second call returns at once.
    package func join() {
        let mine = thread.withLock { thread in
            defer { thread = nil }
            return thread
        }
        if let mine { pthread_join(mine, nil) }
    }
}

/// The C library's own call is not visible to Swift; the kernel takes the name as a file, too.
private func setName(_ name: String) {
    let file = open("/proc/thread-self/comm", O_WRONLY | O_CLOEXEC)
    guard file >= 0 else { return }
    _ = write(file, name, name.utf8.count)
    close(file)
}

/// Nanoseconds of CLOCK_MONOTONIC, for deadlines: never goes back, not comparable between
/// machines.
package func monotonicNanoseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_MONOTONIC, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

/// Nanoseconds for which the calling thread has had a processor.
package func threadNanoseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

/// Nanoseconds for which the calling thread has been ready and waited for a processor; nil where the kernel does not say.
package func queuedNanoseconds() -> UInt64? {
    kernelNumber(in: "/proc/thread-self/schedstat", at: 1)
}

/// One of the numbers in a file of proc(5) that is a short line of them, counted from 0.
package func kernelNumber(in path: String, at position: Int) -> UInt64? {
    let file = open(path, O_RDONLY | O_CLOEXEC)
    guard file >= 0 else { return nil }
    defer { close(file) }
    var buffer = [UInt8](repeating: 0, count: 128)
    let count = read(file, &buffer, buffer.count)
    let text = String(decoding: buffer.prefix(max(0, count)), as: UTF8.self)
    return text.split(whereSeparator: \.isWhitespace).dropFirst(position).first.flatMap {
        UInt64($0)
    }
}

/// Nanoseconds of CLOCK_BOOTTIME, for ages, leader leases and the deadlines of requests: it goes on while the
/// machine is suspended.
package func enduringNanoseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_BOOTTIME, &time)
    return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
}

/// Microseconds since 1970 as this machine's clock reads them: what a leader stamps entries with.
package func wallClockMicroseconds() -> UInt64 {
    var time = timespec()
    clock_gettime(CLOCK_REALTIME, &time)
    return UInt64(time.tv_sec) * 1_000_000 + UInt64(time.tv_nsec) / 1000
}
