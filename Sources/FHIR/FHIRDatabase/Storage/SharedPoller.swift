import Synchronization
import Threading

/// Polls the conditions of many waiting tasks on one timer, which runs only while a task waits.
///
/// A member runs several background tasks for each of hundreds of partitions. Waking a task costs far more than
/// checking its condition.
package final class SharedPoller: Sendable {
    /// For the background work of all bases.
    package static let background = SharedPoller(every: Ticker.period)

    private struct Waiter {
        var isReady: @Sendable () -> Bool
        var continuation: CheckedContinuation<Void, Never>
    }

    private struct State {
        var waiters: [UInt64: Waiter] = [:]
        var isPolling = false
    }

    private let interval: Duration
    private let state = Mutex(State())
    private let lastID = Atomic<UInt64>(0)

    package init(every interval: Duration) { self.interval = interval }

    /// Returns at the first poll that finds `isReady` true, or when the task is cancelled. A loop around it therefore
    /// runs at most once in each interval.
    ///
    /// - Parameter isReady: must be quick, and must not block.
    package func wait(until isReady: @escaping @Sendable () -> Bool) async {
        let id = lastID.add(1, ordering: .relaxed).newValue
        await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                let wasPolling = state.withLock { state in
                    state.waiters[id] = Waiter(isReady: isReady, continuation: continuation)
                    return exchange(&state.isPolling, with: true)
                }
                if !wasPolling { Task.detached { await self.poll() } }
                // The handler may have run before the waiter was added.
                if Task.isCancelled { resume(id) }
            }
        } onCancel: {
            resume(id)
        }
    }

    private func resume(_ id: UInt64) {
        state.withLock { $0.waiters.removeValue(forKey: id) }?.continuation.resume()
    }

    private func poll() async {
        repeat { await Ticker.sleep(about: interval) } while resumeReadyWaiters()
    }

    /// - Returns: false if no task was waiting, so that the timer ends.
    private func resumeReadyWaiters() -> Bool {
        let waiters = state.withLock { state in
            state.isPolling = !state.waiters.isEmpty
            return state.waiters
        }
        for (id, waiter) in waiters where waiter.isReady() { resume(id) }
        return !waiters.isEmpty
    }
}

/// Slows a background loop that keeps finding nothing to do in a base that keeps changing.
package struct BusyPace {
    /// Of `Ticker.period` each.
    private static let quickRoundsMax: Int = 8
    private static let slowInterval: Duration = .milliseconds(900)

    private var quickRounds: Int = 0

    package init() {}

    /// Call it after a round that found work.
    package mutating func reset() { quickRounds = 0 }

    /// The time for which the next wait ignores changes of the base.
    package var delay: Duration { quickRounds < Self.quickRoundsMax ? .zero : Self.slowInterval }

    /// - Parameter quiet: for how long a wait has lasted beyond its delay.
    package mutating func waited(_ quiet: Duration) {
        quickRounds = quiet > Ticker.period * 2 ? 0 : quickRounds + 1
    }

    /// Waits until the base has changed, or `isReady`. A change of the leader is never delayed.
    package mutating func wait(
        for records: any RecordService, toLeave seen: RecordServiceStatus,
        or isReady: @escaping @Sendable () -> Bool
    ) async {
        let earliest: ContinuousClock.Instant = ContinuousClock.now + delay
        await SharedPoller.background.wait {
            let status: RecordServiceStatus = records.status
            return isReady() || status.ledTerm != seen.ledTerm || status != seen && .now >= earliest
        }
        waited(ContinuousClock.now - earliest)
    }
}
