import Primitives

// Moves that do not depend on balance: for lost replicas, removed and drained members, and zones.
extension PlacementPlanner {
    /// The placements that may need a repair. Those that can lose the fewest voters come first, but one whose copies
    /// fail must not take the turn of all others.
    var repairOrder: [Int] {
        placements.indices.compactMap { index -> (Int, Int, Int64, Int)? in
            let placement = placements[index]
            if placement.replicas.count == placement.replicasWanted,
                placement.replicas.allSatisfy({
                    $0.state == .serving && !isGoing($0) && !isLost($0, of: placement)
                })
            {
                return nil
            }
            return (
                failures[placement.group]?.count ?? 0, safety(of: placement).spareVoters,
                weights[index], index
            )
        }.sorted(by: <).map(\.3)
    }

    func repaired(_ index: Int, _ revision: UInt64) -> Placement? {
        let placement = placements[index]
        var next = placement
        // No node is left to erase these.
        next.replicas.removeAll { $0.state == .retired && offset(of: $0.node) == nil }
        for replica in placement.replicas where replica.state == .joining {
            if cannotFinish(replica, of: placement) { next.set(.leaving, of: replica.id) }
        }
        guard next == placement else { return next }
        guard !placement.isDeleted, placement.nodes(.joining).isEmpty else { return nil }

        let serving = placement.replicas.filter { $0.state == .serving }
        let going = serving.filter(isGoing)
        if going.isEmpty, serving.count > placement.replicasWanted { return shrunk(placement) }
        guard safety(of: placement).isRepairable else { return nil }
        for old in going {
            // The automatic zone rule may hold every entry until a removed member's replica has left.
            let leavesFirst =
                offset(of: old.node) == nil && VoterZones(zones(of: placement)).count == 1
            if !leavesFirst, let target = target(for: index, replacing: old) {
                return adding(target, to: index, replacing: old, revision)
            }
            // As in the built-in groups, a member can be removed without a successor, if the others can do without it.
            next = placement
            next.set(.leaving, of: old.id)
            if safety(of: next).isRepairable { return next }
        }
        if let next = rebuilding(index, revision) { return next }
        guard serving.count < placement.replicasWanted, let target = target(for: index) else {
            return nil
        }
        return adding(target, to: index, revision)
    }

    /// An operator has lowered the count, or an offline restore has started the keyspace on every founding member.
    private func shrunk(_ placement: Placement) -> Placement? {
        var next = placement
        func worth(_ replica: Placement.Replica) -> (Int, Int, Int64) {
            let health = health(of: replica.node, in: placement.group)
            return (
                health != .healthy
                    ? (health.mayVote ? 1 : 0) : condition(of: replica.node) == .available ? 3 : 2,
                -Set(zones(of: next, without: replica)).count, -weight(of: replica.node)
            )
        }
        guard placement.nodes(.leaving).isEmpty else { return nil }
        while next.nodes(.serving).count > next.replicasWanted,
            let spare = next.replicas.filter({ $0.state == .serving }).min(by: {
                worth($0) < worth($1)
            })
        {
            next.set(.leaving, of: spare.id)
        }
        return next
    }

    /// The start of a move into another zone, or off a drained node.
    ///
    /// - Parameter zones: how many have an available node.
    func relocated(_ index: Int, zones availableZones: Int, _ revision: UInt64) -> Placement? {
        let placement = placements[index]
        let own = zones(of: placement)
        let sharesZone = own.indices.contains { own[..<$0].contains(own[$0]) }
        func isDrained(_ replica: Placement.Replica) -> Bool {
            condition(of: replica.node) == .drained
        }
        guard sharesZone && availableZones > 1 || placement.replicas.contains(where: isDrained),
            mayMove(index)
        else { return nil }
        let heaviestFirst = placement.replicas.filter { $0.state == .serving }.sorted {
            (weight(of: $1.node), $0.node) < (weight(of: $0.node), $1.node)
        }
        for old in heaviestFirst {
            guard let target = target(for: index, replacing: old) else { continue }
            let gain = zoneGain(of: placement, moving: old, to: target)
            if isDrained(old) ? gain >= 0 : gain > 0 && isFree(target),
                let next = adding(target, to: index, replacing: old, revision)
            {
                return next
            }
        }
        return nil
    }

    /// A move needs the group's quorum at every step, so it waits while a replica is unhealthy.
    func mayMove(_ index: Int) -> Bool {
        let placement = placements[index]
        var serving = 0
        for replica in placement.replicas where replica.state != .retired {
            let condition = condition(of: replica.node)
            guard replica.state == .serving, condition == .available || condition == .drained else {
                return false
            }
            serving += 1
        }
        return serving == placement.replicasWanted && !changed.contains(index)
            && !isDegraded(placement)
    }

    /// A replica is unhealthy, other than those that a drain takes off a sick member.
    func isDegraded(_ placement: Placement) -> Bool {
        let safety = safety(of: placement)
        return !safety.isRepairable
            || safety.voters.contains {
                $0.health != .healthy && condition(of: $0.node) != .drained
            }
    }

    /// Positive if the move spreads the replicas more evenly over the zones, and negative if less.
    func zoneGain(of placement: Placement, moving old: Placement.Replica, to target: Int) -> Int {
        let others = zones(of: placement, without: old)
        let from = offset(of: old.node).map { hosts[$0].node.zone }
        return others.count { $0 == from } - others.count { $0 == hosts[target].node.zone }
    }

    private func weight(of node: NodeID) -> Int64 { offset(of: node).map { hosts[$0].weight } ?? 0 }
}
