import Consensus
import Primitives

// The beginning of a node's groups. Each of them needs an election soon, or to be told who leads: thousands at once
// would keep each other from it. So they begin in turn, in the order of their numbers, which is the same on all nodes,
// as many at once as the node keeps up with; or as soon as anybody wants something of them.
extension MultiRaft {
    /// Groups that have begun in turn and have no leader yet, on a node that keeps up. Others wait.
    static let startsMax = 4096

    /// The first event, once: the groups given to `init` begin.
    package mutating func started() {
        notBegun = groups.reversed()
        beginNext()
    }

    mutating func beginNext() {
        guard !notBegun.isEmpty else { return }
        startPace.keptUp(at: ticks, for: settings.electionTimeoutTicks)
        starts.removeAll { start in
            guard ticks < start.until, let place = places[start.group] else { return true }
            return slots[place].outline.leader != nil
        }
        while starts.count < startPace.most, let group = notBegun.popLast() {
            guard let place = places[group], !hasBegun(at: place) else { continue }
            begin(place)
            // One that can elect nobody must not keep the others waiting.
            starts.append((group, until: ticks + 2 * UInt64(settings.electionTimeoutTicks)))
        }
        if notBegun.isEmpty { starts = [] }
    }

    /// Looks at one field where it is; see `GroupSlot.tell`.
    func hasBegun(at place: Int) -> Bool {
        slots.withUnsafeBufferPointer { $0.baseAddress!.advanced(by: place).pointee.hasBegun }
    }

    mutating func begin(_ place: Int) {
        slots[place].hasBegun = true
        activate(place)
        step(at: place) { $0.started() }
    }
}
