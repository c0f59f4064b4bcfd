import Primitives

// Moves that even out the nodes' weights.
//
// Moving weight w from a node of weight a to one of weight b lowers the sum of squares by 2w(a - b - w). A move is made
// only if a - b - w exceeds a margin, a tenth of the measured part of a. Errors of up to 5% in each size then cannot
// make a move look useful that is not, so noise never sends a replica back.
//
// Traffic never causes a move, but it helps to choose among the useful ones. A new node would otherwise fill up with a
// few large, quiet replicas, and have no busy group to lead.
extension PlacementPlanner {
    static let sizeMarginPercent: Int64 = 10

    private struct Move {
        var index: Int
        var old: Placement.Replica
        var target: Int
        var gain: Double
    }

    /// The heaviest node that can give a replica goes first.
    mutating func balance(_ revision: UInt64) {
        guard hasCapacity else { return }
        var held = [[Int]](repeating: [], count: hosts.count)
        for index in placements.indices {
            for replica in placements[index].replicas where replica.state == .serving {
                if let offset = offset(of: replica.node) { held[offset].append(index) }
            }
        }
        var exhausted = Set<Int>()
        while hasCapacity, let source = available.last(where: { !exhausted.contains($0) }) {
            guard let move = bestMove(from: source, among: held[source]),
                let next = adding(
                    move.target, to: move.index, replacing: move.old, revision)
            else {
                exhausted.insert(source)
                continue
            }
            change(move.index, to: next)
        }
    }

    /// A replica whose best target is busy waits for it. The second best would have to pass a replica on later.
    private func bestMove(from source: Int, among held: [Int]) -> Move? {
        let host = hosts[source]
        guard host.isMeasured, let lightest = available.first else { return nil }
        // No target is better, so most replicas need no search for theirs.
        var ideal = hosts[lightest]
        ideal.traffic = 0
        let margin = Self.weightMin / 2 + host.measuredWeight / 100 * Self.sizeMarginPercent
        let traffic = max(host.traffic, Self.loadMarginMin)
        var best: Move?
        for index in held {
            let (placement, weight) = (placements[index], weights[index])
            // By how much the sums of squares of the weights and of the traffic fall, relative to this node's.
            func gain(to target: Host) -> Double? {
                let excess = host.weight - target.weight - weight
                guard excess > margin else { return nil }
                let (total, rate) = (Double(host.weight), rates[index])
                return Double(weight) / total * Double(excess) / total
                    + rate / traffic * (host.traffic - target.traffic - rate) / traffic
            }
            let toBeat = best?.gain ?? -.infinity
            guard let bound = gain(to: ideal), bound > toBeat,
                // A group that was created since the last poll has no size yet.
                usage.map({ $0.groups[placement.group] != nil }) ?? true,
                let old = placement.replica(on: host.node.id),
                let target = balancingTarget(for: index, replacing: old),
                hosts[target].isMeasured, isFree(target),
                let gain = gain(to: hosts[target]), gain > toBeat, mayMove(index)
            else { continue }
            best = Move(index: index, old: old, target: target, gain: gain)
        }
        return best
    }

    private func balancingTarget(for index: Int, replacing old: Placement.Replica) -> Int? {
        guard let target = target(for: index, replacing: old) else { return nil }
        #if PlantedBugs
            if PlantedBug.active == .balancingIgnoresZones { return target }
        #endif
        return zoneGain(of: placements[index], moving: old, to: target) >= 0 ? target : nil
    }
}
