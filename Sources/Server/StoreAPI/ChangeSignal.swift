import Synchronization
import Threading

/// Wakes the tasks that wait for a state to change, so that they need not poll it. Any thread.
///
/// A waiter reads `count` before it reads the state. A change between that and its wait is then not missed.
package final class ChangeSignal: Sendable {
    private struct State {
        var count: UInt64 = 0
        var waiters: [UInt64: CheckedContinuation<Void, Never>] = [:]
    }

    private let state = Mutex(State())
    private let lastID = Atomic<UInt64>(0)

    package init() {}

    /// The number of notifications so far.
    package var count: UInt64 { state.withLock { $0.count } }

    /// Call it after the change can be read.
    package func notify() {
        let waiters = state.withLock { state in
            state.count += 1
            return exchange(&state.waiters, with: [:])
        }
        for waiter in waiters.values { waiter.resume() }
    }

    /// Returns once `count` is above `seen`, the deadline has passed, or the task is cancelled.
    package func wait(after seen: UInt64, until deadline: ContinuousClock.Instant? = nil) async {
        guard let deadline else { return await wait(after: seen, timeout: nil) }
        await wait(after: seen, timeout: { try? await Task.sleep(until: deadline) })
    }

    /// For a state that can also change without a notification. The limit is a sleep on the `Ticker`.
    package func wait(after seen: UInt64, orAbout limit: Duration) async {
        await wait(after: seen, timeout: { await Ticker.sleep(about: limit) })
    }

    private func wait(after seen: UInt64, timeout: (@Sendable () async -> Void)?) async {
        let id = lastID.add(1, ordering: .relaxed).newValue
        var timer: Task<Void, Never>?
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let hasChanged = state.withLock { state in
                    state.waiters[id] = continuation
                    return state.count > seen
                }
                // The handler may have run before the waiter was added.
                guard !hasChanged, !Task.isCancelled else { return resume(id) }
                guard let timeout else { return }
                timer = Task {
                    await timeout()
                    resume(id)
                }
            }
        } onCancel: {
            resume(id)
        }
        timer?.cancel()
    }

    private func resume(_ id: UInt64) {
        state.withLock { $0.waiters.removeValue(forKey: id) }?.resume()
    }
}

/// Paces a background loop that runs one round after each change. Create it before the first round.
package struct ChangeFollower {
    private let signal: ChangeSignal
    private let interval: Duration
    private var seen: UInt64

    /// - Parameter interval: the least time from the end of one round to the start of the next.
    package init(_ signal: ChangeSignal, atMostEvery interval: Duration) {
        self.signal = signal
        self.interval = interval
        seen = signal.count
    }

    /// Waits until the next round is due.
    ///
    /// - Parameters:
    ///   - isPending: the round must be repeated even without a change, for example because it failed.
    ///   - fallback: the longest wait, while the round depends on the time or on a state that sends no notification.
    /// - Returns: false if the task is cancelled.
    package mutating func next(isPending: Bool, fallback: Duration? = nil) async -> Bool {
        let due = ContinuousClock.now + interval
        if !isPending {
            if let fallback {
                await signal.wait(after: seen, orAbout: fallback)
            } else {
                await signal.wait(after: seen)
            }
        }
        if .now < due { try? await Task.sleep(until: due) }
        seen = signal.count
        return !Task.isCancelled
    }
}
