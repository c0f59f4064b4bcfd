import Dispatch
import Synchronization

/// Lets one apply thread of the process at a time hold a large batch. A committed command cannot be refused, and may
/// take some hundred MiB on every replica. Smaller batches never wait for it.
final class LargeBatchPermit: Sendable {
    private static let free = DispatchSemaphore(value: 1)

    private let lane: ApplyLane
    private let isHeld = Atomic<Bool>(false)

    init(for lane: ApplyLane) { self.lane = lane }

    /// Blocks the lane's thread until it has the permit. Only the holder can be waiting for a disk.
    func acquire() {
        guard !isHeld.exchange(true, ordering: .relaxed) else { return }
        lane.activity.end()
        lane.processor.whileQueued { Self.free.wait() }
        lane.activity.begin()
    }

    func release() {
        if isHeld.exchange(false, ordering: .relaxed) { Self.free.signal() }
    }
}
