import Primitives

/// How long each member has been unreachable or sick. Each term has its own: a leader that was cut off has heard nobody.
package struct SilenceTracker: Sendable {
    private var since: [NodeID: Duration] = [:]

    package init() {}

    /// - Returns: the seconds for `Membership.autopilotReplacements`.
    package mutating func observe(
        _ membership: Membership, reachable: Set<NodeID>, at now: Duration
    )
        -> [NodeID: UInt64]
    {
        let silent = membership.staying.map(\.node).filter { !reachable.contains($0) }
        since = Dictionary(uniqueKeysWithValues: silent.map { ($0, since[$0] ?? now) })
        return since.mapValues { UInt64((now - $0).components.seconds) }
    }

    /// The members whose replicas autopilot rebuilds. The delay does not run while a member is drained, or while its
    /// whole zone is unreachable: the first member to return would otherwise get the replicas of all the others.
    package mutating func observeLost(
        _ membership: Membership, reachable: Set<NodeID>, zones: [NodeID: ZoneID], at now: Duration
    ) -> Set<NodeID> {
        let running = Set(reachable.compactMap { zones[$0] })
        let excused = membership.members.filter { member in
            member.isDrained || zones[member.node].map(running.contains) != true
        }
        let silent = observe(membership, reachable: reachable.union(excused.map(\.node)), at: now)
        guard let delay = membership.autopilotSeconds else { return [] }
        return Set(silent.filter { $0.value >= delay }.keys)
    }
}

// A quarantined member's decisions (docs/decisions/0037-self-healing.md).
extension Membership {
    package enum RebuildStep: Sendable { case wait, rejoin, stop }

    /// Whether the other voters are a majority by themselves.
    package func canRebuild(_ node: NodeID) -> Bool {
        voters.count { $0.node != node } > voters.count / 2
    }

    /// A member deletes its data and rejoins only once every group has committed its removal, which shows that the
    /// others hold the data. It stops if it is simply removed, or if its successor has started from another directory.
    package func rebuildStep(of node: NodeID, hasSuccessorStarted: Bool = false) -> RebuildStep {
        guard isStaying(node) || isStaying(Self.rebuiltID(of: node)), !hasSuccessorStarted else {
            return .stop
        }
        return removed.contains(node) ? .rejoin : .wait
    }
}
