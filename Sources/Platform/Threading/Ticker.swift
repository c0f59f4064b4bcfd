import Glibc
import Synchronization

/// One timer for the periodic tasks of a process, which wakes all that are due together.
///
/// Each `Task.sleep` costs about five context switches, because it passes through libdispatch's timer thread and a
/// worker. Tasks that wake together share them. The timer's thread starts with the first sleep, and never ends.
package final class Ticker: Sendable {
    package static let period: Duration = .milliseconds(250)

    /// 1% longer than `period`. A loop that waits for five seconds to pass then finds them passed in its fifth round
    /// of one second, in spite of jitter.
    private static let tickNanoseconds: UInt64 = 252_500_000
    private static let shared = Ticker()

    private struct Sleeper {
        var tick: UInt64
        var continuation: CheckedContinuation<Void, Never>
    }

    private let start = monotonicNanoseconds()
    private let sleepers = Mutex<[UInt64: Sleeper]>([:])
    private let lastID = Atomic<UInt64>(0)

    private init() {
        _ = DedicatedThread(name: "spine-ticker") { [self] in run() }
    }

    /// Pauses a periodic task. Quick rounds then start `interval` apart. One sleep may be up to a second shorter than
    /// `interval`, so this is no way to wait for a timeout or a lease.
    ///
    /// - Parameter interval: one that is not a multiple of `period` gets a timer of its own.
    /// - Returns: false if the task is cancelled.
    @discardableResult
    package static func sleep(about interval: Duration) async -> Bool {
        if let ticks = UInt64(exactly: interval / period), ticks > 0 {
            await shared.sleep(until: dueTick(after: shared.currentTick, ticks: ticks))
        } else {
            try? await Task.sleep(for: interval)
        }
        return !Task.isCancelled
    }

    /// Waits for a timeout that is usually cancelled. The timer of a cancelled `Task.sleep` stays, and wakes two
    /// threads when it expires. This sleep leaves nothing, but rounds `duration` up to a multiple of `period`, and may
    /// last about one more. It also ends when the task is cancelled.
    package static func sleep(atLeast duration: Duration) async {
        await shared.sleep(until: shared.currentTick + 1 + UInt64((duration / period).rounded(.up)))
    }

    /// The tick that ends a sleep. Whole and half seconds are preferred, so that most tasks meet there.
    package static func dueTick(after current: UInt64, ticks: UInt64) -> UInt64 {
        let step: UInt64 = 1 << min(ticks.trailingZeroBitCount, 2)
        return (current + ticks) / step * step
    }

    private var currentTick: UInt64 { (monotonicNanoseconds() - start) / Self.tickNanoseconds }

    private func sleep(until tick: UInt64) async {
        let id = lastID.add(1, ordering: .relaxed).newValue
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                sleepers.withLock { $0[id] = Sleeper(tick: tick, continuation: continuation) }
                // The handler may have run, or the tick may have passed, before the sleeper was added.
                if Task.isCancelled || tick <= currentTick { resume(id) }
            }
        } onCancel: {
            resume(id)
        }
    }

    private func resume(_ id: UInt64) {
        sleepers.withLock { $0.removeValue(forKey: id) }?.continuation.resume()
    }

    private func run() {
        while true {
            let tick = currentTick
            let due = sleepers.withLock { $0.compactMap { $1.tick <= tick ? $0 : nil } }
            for id in due { resume(id) }
            let next = start + (tick + 1) * Self.tickNanoseconds
            // After an interruption by a signal, the next pass finds the same tick and sleeps again.
            usleep(UInt32((next - min(next, monotonicNanoseconds())) / 1_000 + 1))
        }
    }
}
