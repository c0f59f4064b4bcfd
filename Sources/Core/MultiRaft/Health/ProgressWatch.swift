import Primitives

/// Finds the replicas that make no progress, from the log positions that members report.
///
/// A replica is measured against the others of its group. An idle group therefore needs no traffic, and an entry that is
/// slow everywhere makes no replica unhealthy.
package struct ProgressWatch: Sendable {
    package struct Position: Hashable, Sendable {
        package var commit: LogIndex
        package var applied: LogIndex

        package init(commit: LogIndex, applied: LogIndex) {
            self.commit = commit
            self.applied = applied
        }
    }

    /// Well above the pauses of a busy member, and the age of a report.
    package static let lagMax: Duration = .seconds(10)

    /// An index that another replica has applied, and this one has not.
    private struct Lag {
        var index: LogIndex
        var since: Duration
        /// Stays set until the replica reaches an index in time.
        var isLate = false
    }

    private struct Node {
        var positions: [GroupID: Position] = [:]
        var lags: [GroupID: Lag] = [:]
    }

    private var nodes: [NodeID: Node] = [:]

    package init() {}

    /// Time alone changes nothing.
    package var isIdle: Bool { nodes.values.allSatisfy(\.lags.isEmpty) }

    /// - Parameter reports: the latest of each reachable member, the caller's own included.
    package mutating func observe(
        _ reports: [NodeID: [GroupID: Position]], placements: [Placement], at now: Duration
    ) {
        var highest: [GroupID: LogIndex] = [:]
        for (id, positions) in reports {
            var node = nodes[id] ?? Node()
            for (group, position) in positions {
                highest[group] = max(highest[group] ?? .zero, position.applied)
            }
            node.positions = positions
            nodes[id] = node
        }
        // A replica that its member has not opened has applied nothing.
        var held = nodes.mapValues { $0.positions.keys.filter { !$0.isPlaced } }
        for placement in placements {
            for replica in placement.replicas where replica.state != .retired {
                held[replica.node]?.append(placement.group)
            }
        }
        for (id, var node) in nodes {
            node.lags = (held[id] ?? []).reduce(into: [:]) { lags, group in
                let applied = node.positions[group]?.applied ?? .zero
                guard let highest = highest[group], applied < highest else { return }
                lags[group] = Self.lag(after: node.lags[group], applied, highest: highest, at: now)
            }
            nodes[id] = node
        }
    }

    private static func lag(
        after last: Lag?, _ applied: LogIndex, highest: LogIndex, at now: Duration
    ) -> Lag {
        guard var last else { return Lag(index: highest, since: now) }
        let isOverdue = now - last.since >= lagMax
        // One look is no evidence: the caller itself may have been paused.
        guard applied < last.index, last.index <= highest else {
            return Lag(index: highest, since: now, isLate: last.isLate && isOverdue)
        }
        last.isLate = last.isLate || isOverdue
        return last
    }

    /// Forgets the members that have been removed.
    package mutating func retain(_ members: Set<NodeID>) {
        nodes = nodes.filter { members.contains($0.key) }
    }

    package func applied(by node: NodeID, in group: GroupID) -> LogIndex {
        nodes[node]?.positions[group]?.applied ?? .zero
    }

    /// - Parameter reported: `unreachable`, or what the member says of itself.
    package func health(
        of node: NodeID, reported: ReplicaHealth, quarantined: [GroupID] = []
    )
        -> NodeHealth
    {
        var health = NodeHealth(reported)
        for (group, lag) in nodes[node]?.lags ?? [:] where lag.isLate && reported != .full {
            health.replicas[group] = .behind
        }
        for group in quarantined { health.replicas[group] = .quarantined }
        return health
    }
}
