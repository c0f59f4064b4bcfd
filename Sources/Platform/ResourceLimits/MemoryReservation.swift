import Synchronization

/// The share of a `MemoryBudget` that one connection or request holds, released on deinit.
/// Its owner must not resize it from two threads at once.
package final class MemoryReservation: Sendable {
    /// Sizes are rounded down to a multiple of this. Small requests, such as probes and lease
    /// renewals, therefore take no lock and are served even when the budget is full.
    package static let unitBytes = 16 << 10

    package let budget: MemoryBudget
    let use: MemoryBudget.Use
    let evict: (@Sendable () -> Void)?
    /// It belongs to a `RequestAccount`.
    let isOfRequest: Bool
    let canWait: Bool
    private let reservedBytes = Atomic(0)

    /// - Parameter evict: called on any thread when the budget takes the bytes back. The owner must
    ///   then free all of them, unless `isEvicted` has become false. Nil: never evicted.
    /// - Parameter canWait: if it is large, it evicts only stalled clients, and leaves an eighth of the budget free.
    package init(
        _ use: MemoryBudget.Use, in budget: MemoryBudget, canWait: Bool = false,
        evict: (@Sendable () -> Void)? = nil
    ) {
        self.budget = budget
        self.use = use
        (self.evict, isOfRequest, self.canWait) = (evict, false, canWait)
    }

    init(ofRequestIn budget: MemoryBudget) {
        (self.budget, use, evict, isOfRequest, canWait) = (budget, .processing, nil, true, true)
    }

    deinit {
        if reservedBytes.load(ordering: .relaxed) > 0 { budget.release(ObjectIdentifier(self)) }
    }

    /// True from an eviction until the size is back at zero. It cannot grow meanwhile.
    package var isEvicted: Bool { budget.isEvicted(ObjectIdentifier(self)) }

    /// - Returns: false if the bytes do not fit; the size is then unchanged. Shrinking succeeds.
    package func resize(to bytes: Int) -> Bool { resize(to: bytes, force: false) }

    /// For bytes that cannot be refused. The budget may then exceed its limit.
    package func forceResize(to bytes: Int) { _ = resize(to: bytes, force: true) }

    /// The client has read part of a response whose memory is only freed as a whole.
    package func recordProgress() { budget.recordProgress(of: ObjectIdentifier(self)) }

    private func resize(to bytes: Int, force: Bool) -> Bool {
        let rounded = bytes - bytes % Self.unitBytes
        if rounded == reservedBytes.load(ordering: .relaxed) { return true }
        guard budget.resize(self, to: rounded, force: force) else { return false }
        reservedBytes.store(rounded, ordering: .relaxed)
        return true
    }
}
