import Primitives
import Synchronization

/// The queue of one apply thread, and what other threads may know of its progress.
struct ApplyLane: Sendable {
    var mailbox = Mailbox<ApplyEvent>(capacity: NodeLimits.internalMailbox)
    let activity = DiskActivity()
    let processor = ProcessorUse()
    let busyNanoseconds = Counter()
}

/// Divides the groups among the apply threads, in rotation as their first events arrive.
///
/// Invariant: a group keeps its lane until the node stops, even if its replica is erased and created again. So one thread
/// sees all its entries, holds and releases, in the order of posting. There is no order between groups.
final class ApplyLanes: Sendable {
    let lanes: [ApplyLane]
    private let assigned = Mutex<[GroupID: Int]>([:])
    private let sampled: Mutex<(byLane: [Int], busiest: Int)>

    init(_ lanes: [ApplyLane]) {
        self.lanes = lanes
        sampled = Mutex((lanes.map { _ in 0 }, 0))
    }

    /// - Returns: false only after `close`.
    @discardableResult
    func postRegardless(_ event: ApplyEvent) -> Bool {
        let group =
            switch event {
            case .apply(let work): work.group
            case .hold(let group, _), .release(let group, _), .discard(let group): group
            }
        let index = assigned.withLock { assigned in
            if let known = assigned[group] { return known }
            let next = assigned.count % lanes.count
            assigned[group] = next
            return next
        }
        return lanes[index].mailbox.postRegardless(event)
    }

    func processor(of group: GroupID) -> ProcessorUse? {
        assigned.withLock { $0[group] }.map { lanes[$0].processor }
    }

    /// Whether the group's thread needs a processor, so that the disk is not what the group waits for.
    func isBusy(with group: GroupID) -> Bool { processor(of: group)?.state ?? .blocked != .blocked }

    func close() { for lane in lanes { lane.mailbox.close() } }

    /// Events in the longest queue.
    var count: Int { lanes.map(\.mailbox.count).reduce(0, max) }

    /// A total that rises by the busy time of the thread that has been busiest since the previous call.
    func sampleBusiestSeconds() -> Double {
        sampled.withLock { sampled in
            let now = lanes.map(\.busyNanoseconds.value)
            sampled = (
                now, sampled.busiest + zip(now, sampled.byLane).map { $0 - $1 }.reduce(0, max)
            )
            return Double(sampled.busiest) / 1e9
        }
    }
}
