import Glibc
import Primitives
import Synchronization

/// This machine's clocks, put forward by a test.
final class MemoryClock: Sendable {
    private let ahead = Atomic<UInt64>(0)
    private var nanosecondsAhead: UInt64 { ahead.load(ordering: .relaxed) }

    var now: MonotonicTime {
        MonotonicTime(nanoseconds: Self.nanoseconds(of: CLOCK_MONOTONIC) + nanosecondsAhead)
    }

    /// Since 1970: what entries are stamped with.
    var wallMicroseconds: UInt64 {
        (Self.nanoseconds(of: CLOCK_REALTIME) + nanosecondsAhead) / 1_000
    }

    func advance(nanoseconds: UInt64) { ahead.add(nanoseconds, ordering: .relaxed) }

    private static func nanoseconds(of clock: clockid_t) -> UInt64 {
        var time = timespec()
        clock_gettime(clock, &time)
        return UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec)
    }
}
