import Consensus
import Primitives

/// A group that is awake, and its next ticks: most of them only count (`RaftGroup.quietTicks`), and
/// are counted here, side by side for thousands of groups, until one of them or anything else has
/// something to do.
struct AwakeGroup: Sendable {
    let group: GroupID
    /// Ticks ahead that only count; nil: the group has to be asked.
    var quietTicks: Int32?
    /// Ticks that have passed and that the group has not been told of.
    var owedTicks: Int32 = 0
}

extension MultiRaft {
    /// One tick of all groups that are awake.
    ///
    /// - Parameter all: that every one of them is told, whatever it said before.
    /// - Returns: those that have to be told of it now.
    mutating func countTick(forAll all: Bool, lostNodes: [NodeID]) -> [GroupID] {
        var due: [GroupID] = []
        for i in active.indices {
            if !all {
                let quiet = active[i].quietTicks ?? quietTicks(of: active[i].group, lostNodes)
                if quiet > 0 {
                    active[i].quietTicks = quiet - 1
                    active[i].owedTicks += 1
                    continue
                }
            }
            due.append(active[i].group)
        }
        return due
    }

    /// Ticks ahead that only count for each group that is awake. What they answer is remembered, as by
    /// `countTick`.
    mutating func quietTicksOfAwake(lostNodes: [NodeID]) -> Int {
        var least = Int.max
        for i in active.indices {
            let quiet = active[i].quietTicks ?? quietTicks(of: active[i].group, lostNodes)
            active[i].quietTicks = quiet
            least = min(least, Int(quiet))
            if least == 0 { break }
        }
        return least
    }

    private mutating func quietTicks(of group: GroupID, _ lostNodes: [NodeID]) -> Int32 {
        guard let place = places[group] else { preconditionFailure("no group \(group) here") }
        return Int32(clamping: slots[place].quietTicks(lostNodes: lostNodes))
    }

    /// Before a group is told anything, it is told of the ticks that have passed.
    mutating func settleTicks(_ place: Int) {
        guard let position = activePosition(at: place) else { return }
        active[position].quietTicks = nil
        let owed = active[position].owedTicks
        guard owed > 0 else { return }
        active[position].owedTicks = 0
        slots[place].pass(Int(owed), now: lastTickAt)
    }
}
