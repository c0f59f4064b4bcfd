import AccessModel
import Primitives
import Synchronization
import Threading

/// A queue of audit entries that is written one block at a time, and the callers that wait for it.
final class AuditLane: Sendable {
    /// The longest that an entry waits for others to share its block.
    private static let batchingDelay: Duration = .milliseconds(250)
    private static let expiryInterval: Duration = .milliseconds(100)

    private struct Waiter {
        var through: UInt64
        var deadline: ContinuousClock.Instant
        var completion: @Sendable (_ isWritten: Bool) -> Void
    }

    private struct State {
        var queue: AuditQueue
        /// Limits the blocks that have only counts of denials.
        var counting = TokenBucket()
        /// When the oldest entry that is not being written must be.
        var due: ContinuousClock.Instant?
        /// The position of the newest entry of a read or write.
        var lastAccess: UInt64 = 0
        var waiters: [Waiter] = []
        var isExpiring = false

        mutating func removeWaiters(where isDone: (Waiter) -> Bool) -> [Waiter] {
            defer { waiters.removeAll(where: isDone) }
            return waiters.filter(isDone)
        }
    }

    private let state: Mutex<State>
    /// A read or write is queued that a crash would lose.
    let hasUnjournalled = Atomic(false)
    private let wakeups = AsyncStream.makeStream(
        of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// A copy of the queue's size, which every audited request reads.
    private let bytes = Atomic(0)

    init(journal: AuditRing? = nil) { state = Mutex(State(queue: AuditQueue(journal: journal))) }

    var queuedBytes: Int { bytes.load(ordering: .relaxed) }

    private func publish(_ queue: borrowing AuditQueue) {
        bytes.store(queue.bytes, ordering: .relaxed)
        hasUnjournalled.store(queue.hasUnjournalled, ordering: .relaxed)
    }

    /// Turns the counts of denials into entries, so that a waiter covers them.
    func closeCounts() {
        state.withLock {
            $0.queue.closeCounts()
            publish($0.queue)
        }
    }

    func append(_ entry: AuditEntry, isDenial: Bool) {
        let wakes = state.withLock { state in
            if isDenial { state.queue.append(denial: entry) } else { state.queue.append(entry) }
            publish(state.queue)
            if entry.isAccess { state.lastAccess = state.queue.queuedThrough }
            guard state.due == nil else { return state.queue.hasFullBlock }
            state.due = .now + Self.batchingDelay
            return true
        }
        if wakes { wakeups.continuation.yield() }
    }

    /// Completes once the entries that are queued now have been written, or with false after the limit. Waiters that
    /// arrive during one block's write share the next.
    func whenWritten(
        accessesOnly: Bool, within limit: Duration, _ completion: @escaping @Sendable (Bool) -> Void
    ) {
        let startsTimer: Bool? = state.withLock { state in
            let through: UInt64 = accessesOnly ? state.lastAccess : state.queue.queuedThrough
            guard through > state.queue.writtenThrough else { return nil }
            state.waiters.append(
                Waiter(through: through, deadline: .now + limit, completion: completion))
            defer { state.isExpiring = true }
            return !state.isExpiring
        }
        guard let startsTimer else { return completion(true) }
        wakeups.continuation.yield()
        if startsTimer { Task.detached { await self.expireWaiters() } }
    }

    private func expireWaiters() async {
        var isExpiring = true
        while isExpiring {
            try? await Task.sleep(for: Self.expiryInterval)
            let now = ContinuousClock.now
            let expired = state.withLock { state in
                let expired = state.removeWaiters { $0.deadline <= now }
                state.isExpiring = !state.waiters.isEmpty
                isExpiring = state.isExpiring
                return expired
            }
            for waiter in expired { waiter.completion(false) }
        }
    }

    /// Until the task is cancelled.
    ///
    /// - Parameter write: returns false only if the task was cancelled.
    func run(_ write: (AuditQueue.Batch) async -> Bool) async {
        var timer: Task<Void, Never>?
        defer { timer?.cancel() }
        for await _ in wakeups.stream {
            while let batch = takeIfDue() {
                guard await write(batch) else { return }
                let served = state.withLock { state in
                    state.queue.written(batch)
                    publish(state.queue)
                    return state.removeWaiters { $0.through <= batch.through }
                }
                for waiter in served { waiter.completion(true) }
            }
            timer?.cancel()
            timer = state.withLock(\.due).map { due in
                Task { [wakeups] in
                    if (try? await Task.sleep(until: due)) != nil { wakeups.continuation.yield() }
                }
            }
        }
    }

    private func takeIfDue() -> AuditQueue.Batch? {
        state.withLock { state in
            guard let due = state.due,
                due <= .now || state.queue.hasFullBlock || !state.waiters.isEmpty
            else { return nil }
            if state.queue.hasOnlyCounts,
                !state.counting.take(
                    perSecond: AuditQueue.anonymous.perSecond, burst: AuditQueue.anonymous.burst,
                    nowNanoseconds: enduringNanoseconds())
            {
                state.due = .now + Self.batchingDelay
                return nil
            }
            defer {
                if state.queue.isEmpty { state.due = nil }
                publish(state.queue)
            }
            return state.queue.take()
        }
    }
}

extension AuditEntry {
    /// A read or write of records.
    var isAccess: Bool { kind == .read || kind == .write }
}
