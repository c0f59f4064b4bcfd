import HeapModule

/// What is going to happen, in the order of virtual time; what happens at the same moment, happens
/// in the order in which it was arranged. A heap of small keys over slots of events.
struct EventQueue<Event> {
    private struct Key: Comparable {
        var time: UInt64
        var order: UInt64
        var slot: Int

        static func < (a: Self, b: Self) -> Bool { (a.time, a.order) < (b.time, b.order) }
    }

    private var heap = Heap<Key>()
    private var slots: [Event?] = []
    private var free: [Int] = []
    private var nextOrder: UInt64 = 0

    var count: Int { heap.count }

    mutating func push(_ event: Event, at time: UInt64) {
        let slot: Int
        if let known = free.popLast() {
            slot = known
            slots[slot] = event
        } else {
            slot = slots.count
            slots.append(event)
        }
        heap.insert(Key(time: time, order: nextOrder, slot: slot))
        nextOrder += 1
    }

    mutating func pop() -> (time: UInt64, event: Event)? {
        guard let first = heap.popMin() else { return nil }
        guard let event = slots[first.slot] else {
            preconditionFailure("slot \(first.slot) is free")
        }
        slots[first.slot] = nil
        free.append(first.slot)
        return (first.time, event)
    }
}
