import Primitives

// Moves that do not depend on balance: for lost replicas, removed and drained members, and zones.
extension PlacementPlanner {
    func repaired(_ index: Int, _ revision: UInt64) -> Placement? {
        let placement = placements[index]
        func isGoing(_ replica: Placement.Replica) -> Bool {
            condition(of: replica.node) ?? .leaving == .leaving
        }
        if placement.replicas.count == placement.replicasWanted,
            placement.replicas.allSatisfy({ $0.state == .serving && !isGoing($0) && !isLost($0) })
        {
            return nil
        }
        var next = placement
        // No node is left to erase these.
        next.replicas.removeAll { $0.state == .retired && offset(of: $0.node) == nil }
        for replica in placement.replicas where replica.state == .joining {
            if isGoing(replica) || isLongSilent(replica) || isStalledRebuild(replica, of: placement)
            {
                next.set(.leaving, of: replica.id)
            }
        }
        guard next == placement else { return next }
        guard !placement.isDeleted, placement.nodes(.joining).isEmpty else { return nil }

        let serving = placement.replicas.filter { $0.state == .serving }
        guard let old = serving.first(where: isGoing) else {
            if serving.count > placement.replicasWanted { return shrunk(placement) }
            if let next = rebuilding(index, revision) { return next }
            guard serving.count < placement.replicasWanted, let target = target(for: index) else {
                return nil
            }
            return adding(target, to: placement, revision)
        }
        if offset(of: old.node) != nil, let target = target(for: index, replacing: old) {
            return adding(target, to: placement, replacing: old, revision)
        }
        // As in the built-in groups, a member can be removed without a successor. The last replica stays.
        guard serving.count > 1 else { return nil }
        next.set(.leaving, of: old.id)
        return next
    }

    /// An operator has lowered the count, or an offline restore has started the keyspace on every founding member.
    private func shrunk(_ placement: Placement) -> Placement? {
        var next = placement
        func worth(_ replica: Placement.Replica) -> (Int, Int, Int64) {
            (
                !canVote(replica, in: placement)
                    ? 0 : condition(of: replica.node) == .available ? 2 : 1,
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
            if gain > 0 || gain == 0 && isDrained(old),
                let next = adding(target, to: placement, replacing: old, revision)
            {
                return next
            }
        }
        return nil
    }

    /// A move needs the group's quorum at every step, so it waits while a replica is silent.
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
    }

    /// By how many the placement's zones grow: -1, 0 or 1.
    func zoneGain(of placement: Placement, moving old: Placement.Replica, to target: Int) -> Int {
        let others = zones(of: placement, without: old)
        let loses = offset(of: old.node).map { !others.contains(hosts[$0].node.zone) } ?? false
        return (others.contains(hosts[target].node.zone) ? 0 : 1) - (loses ? 1 : 0)
    }

    private func weight(of node: NodeID) -> Int64 { offset(of: node).map { hosts[$0].weight } ?? 0 }
}
