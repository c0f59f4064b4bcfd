import HeapModule
import Primitives

/// Wake deadlines, ordered by tick and then group.
struct DeadlineQueue: Sendable {
    private struct Deadline: Comparable {
        var tick: UInt64
        var group: GroupID

        static func < (a: Self, b: Self) -> Bool { (a.tick, a.group) < (b.tick, b.group) }
    }

    private var heap = Heap<Deadline>()

    var count: Int { heap.count }

    /// Of the earliest, which may have been moved since.
    var firstTick: UInt64? { heap.min?.tick }

    mutating func insert(_ tick: UInt64, _ group: GroupID) {
        heap.insert(Deadline(tick: tick, group: group))
    }

    /// The earliest that is not above this tick.
    mutating func popFirst(at tick: UInt64) -> (tick: UInt64, group: GroupID)? {
        guard let first = heap.min, first.tick <= tick else { return nil }
        heap.removeMin()
        return (first.tick, first.group)
    }

    func contains(_ tick: UInt64, _ group: GroupID) -> Bool {
        heap.unordered.contains(Deadline(tick: tick, group: group))
    }
}
