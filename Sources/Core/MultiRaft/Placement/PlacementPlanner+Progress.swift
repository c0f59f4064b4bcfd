import Primitives

extension PlacementPlanner {
    /// The repairs that are due, and why they wait. An operator has stopped a drained member on purpose, so its replicas
    /// do not count.
    func healing(in seen: ClusterObservation) -> HealingProgress {
        let sound = Set(
            seen.membership.staying.filter {
                $0.isDrained || seen.health[$0.node].overall == .healthy
            }.map(\.node))
        var progress = HealingProgress()
        var stalled: [HealingProgress.Reason: [String]] = [:]
        for (index, placement) in placements.enumerated() where !placement.isDeleted {
            let sound = stuck[placement.group].map { sound.subtracting([$0]) } ?? sound
            let needed =
                placement.replicasWanted
                - placement.replicas.count { $0.state == .serving && sound.contains($0.node) }
            guard needed > 0 else { continue }
            let faulty = placement.replicas.filter {
                $0.state == .serving && !sound.contains($0.node)
            }
            var joining = placement.replicas.first { $0.state == .joining }
            for number in 0..<needed {
                let old = faulty.dropFirst(number).first
                let isCopying = joining != nil && joining?.replaces == old?.id
                if isCopying { joining = nil }
                progress.left += 1
                progress.bytesLeft += bytes(of: index)
                if let reason = stall(
                    of: index, replacing: old, isCopying: isCopying, seen)
                {
                    stalled[reason, default: []].append(placement.name)
                } else {
                    progress.copying += isCopying ? 1 : 0
                    progress.work += Double(weights[index])
                }
            }
        }
        progress.stalls = HealingProgress.Reason.allCases.compactMap { reason in
            stalled[reason].map { .init(reason: reason, keyspaces: $0) }
        }
        return progress
    }

    /// nil if the replica is being copied, or waits only for its turn.
    private func stall(
        of index: Int, replacing old: Placement.Replica?, isCopying: Bool,
        _ seen: ClusterObservation
    ) -> HealingProgress.Reason? {
        let (placement, safety) = (placements[index], safety(of: placements[index]))
        guard safety.isRepairable else { return .noMajority }
        if safety.waitsForZone { return .zoneRule }
        if isCopying { return nil }
        // Only autopilot's rebuilds keep to one zone.
        let host = old.flatMap { isGoing($0) ? nil : offset(of: $0.node) }.map { hosts[$0].node }
        if host != nil, !seen.rebuilds { return .autopilotOff }
        func fits(_ node: Node) -> Bool {
            (host == nil || node.zone == host?.zone)
                && placement.replica(on: node.id)?.state != .serving
        }
        let candidates = available.map { hosts[$0] }.filter { fits($0.node) }
        if candidates.isEmpty {
            // A standby takes replicas once it has replaced the voter.
            let hasStandby = host.map { host in
                seen.membership.autopilotReplacements(
                    silentSeconds: [host.id: .max], zones: seen.zones
                ).contains { seen.health[$0.standby].overall == .healthy }
            }
            if hasStandby == true { return .delay }
            let hasFullTarget = hosts.contains {
                fits($0.node) && seen.health[$0.node.id].overall == .full
                    && ![.drained, .leaving].contains($0.node.condition)
            }
            return hasFullTarget ? .noSpace : .noTarget
        }
        if !candidates.contains(where: { bytes(of: index) <= $0.roomBytes }) { return .noSpace }
        if host != nil, let old, !isLost(old, of: placement) { return .delay }
        return failures[placement.group] == nil ? nil : .copyFailed
    }
}
