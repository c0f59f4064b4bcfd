import Primitives

/// How long each member has been unreachable. Each term has its own: a leader that was cut off has heard nobody.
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
