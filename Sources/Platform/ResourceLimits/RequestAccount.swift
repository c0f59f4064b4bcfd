import Synchronization

/// The memory and the work that one request has used so far. Its memory is the sum of its `MemoryCharge`s.
package final class RequestAccount: Sendable {
    /// Why a request gets no more memory.
    package enum Refusal: Error, Hashable, Sendable {
        /// Other requests have it. A retry may succeed.
        case overload
        /// It needs more than `MemoryBudget.requestBytesMax`.
        case limit
    }

    /// The budget sees whole multiples of this, so a request that stays below it takes no lock.
    private static let unitBytes: Int = 64 << 10

    package let budget: MemoryBudget
    private let worked = Atomic<Int>(0)
    private let used = Atomic<Int>(0)
    private let state = Mutex<(reservation: MemoryReservation?, refusal: Refusal?)>((nil, nil))

    package init(in budget: MemoryBudget) { self.budget = budget }

    package var bytes: Int { used.load(ordering: .relaxed) }

    /// In all partitions and on all members. A unit takes about a microsecond.
    package var work: Int { worked.load(ordering: .relaxed) }

    package func add(work: Int) { worked.wrappingAdd(work, ordering: .relaxed) }

    /// The last refusal, which it forgets.
    package func takeRefusal() -> Refusal? { state.withLock { $0.refusal.take() } }

    fileprivate func change(by growth: Int, force: Bool) -> Refusal? {
        var old: Int = bytes
        while old / Self.unitBytes == (old + growth) / Self.unitBytes {
            let (isDone, found) = used.weakCompareExchange(
                expected: old, desired: old + growth, ordering: .relaxed)
            if isDone { return nil }
            old = found
        }
        // Bytes count only once they are granted, or another thread's release would reserve them by force.
        return state.withLock { state in
            let reservation = state.reservation ?? MemoryReservation(ofRequestIn: budget)
            state.reservation = reservation
            if growth > 0, !force, case let wanted = bytes + growth,
                wanted > budget.requestBytesMax || !reservation.resize(to: reserved(for: wanted))
            {
                state.refusal = wanted > budget.requestBytesMax ? .limit : .overload
                return state.refusal
            }
            let total: Int = used.add(growth, ordering: .relaxed).newValue
            reservation.forceResize(to: reserved(for: total))
            return nil
        }
    }

    /// In a small budget, the largest request alone may have more than it has reserved.
    private func reserved(for bytes: Int) -> Int {
        min(bytes - bytes % Self.unitBytes, budget.limitBytes / 2)
    }
}

/// Memory of a request that is freed together, at the latest on deinit. Any thread may use it.
package final class MemoryCharge: Sendable {
    package let account: RequestAccount
    private let charged = Atomic<Int>(0)
    private let hasEnded = Atomic<Bool>(false)

    package init(to account: RequestAccount) { self.account = account }

    deinit { release() }

    /// False after `end`.
    package var isOpen: Bool { !hasEnded.load(ordering: .relaxed) }

    /// - Returns: nil if the bytes have been charged. Otherwise nothing has changed.
    package func add(_ bytes: Int) -> RequestAccount.Refusal? { add(bytes, force: false) }

    /// For bytes that cannot be refused. The budget may then exceed its limit.
    package func force(_ bytes: Int) { _ = add(bytes, force: true) }

    /// As `add`, for a charge that one thread uses at a time.
    package func resize(to bytes: Int, force: Bool = false) -> RequestAccount.Refusal? {
        add(bytes - charged.load(ordering: .relaxed), force: force)
    }

    /// Leaves its bytes to another charge of the same account.
    package func move(to other: MemoryCharge) {
        other.charged.add(charged.exchange(0, ordering: .relaxed), ordering: .relaxed)
    }

    package func release() {
        let bytes: Int = charged.exchange(0, ordering: .relaxed)
        if bytes != 0 { _ = account.change(by: -bytes, force: true) }
    }

    /// Releases it, and tells tasks that outlive its owner to leave it alone.
    package func end() {
        hasEnded.store(true, ordering: .relaxed)
        release()
    }

    private func add(_ bytes: Int, force: Bool) -> RequestAccount.Refusal? {
        if let refusal = account.change(by: bytes, force: force) { return refusal }
        charged.add(bytes, ordering: .relaxed)
        return nil
    }
}
