import HeapModule
import Primitives
import RecordModel

/// When to check a lease next, ordered by time and then ID. A lease that has been renewed is queued again when its
/// time comes, so a keep-alive does not touch the queue.
struct LeaseCheck: Comparable, Sendable {
    var time: MonotonicTime
    var id: LeaseID

    static func < (a: Self, b: Self) -> Bool { (a.time, a.id) < (b.time, b.id) }
}

typealias LeaseQueue = Heap<LeaseCheck>
