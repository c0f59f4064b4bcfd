import Primitives

/// The members' measurements, combined and smoothed for the planner. It is kept in memory only: a member that lacks it
/// moves nothing for balance until it has measurements again.
package struct ClusterUsage: Sendable {
    package struct Group: Sendable {
        /// Of the largest replica. It rises at once and falls slowly, because a compaction, or a new replica whose rows
        /// are still in memory, makes a group look smaller than it is.
        package var bytes: UInt64 = 0
        /// False if no member has reported a replica lately.
        var isMeasured = false
        /// Of all replicas together.
        package var requestsPerSecond = 0.0
        package var leader: NodeID?
        package var term = Term.zero
        /// When its leader last changed or was asked to, in the caller's seconds.
        var disturbedAt = 0.0
        /// `Placement.incarnation`, so that a new keyspace does not inherit the size of a deleted one.
        var incarnation: UInt64 = 0
    }

    /// A member's measurement is used for this long.
    package static let lifetimeSeconds = 20.0
    /// The time constant with which a group's size follows a lower measurement.
    static let shrinkSeconds = 600.0
    /// After any change of leader, whoever caused it, balancing leaves the group alone for this long.
    package static let leaderRestSeconds = 30.0

    /// In ascending order of their IDs.
    package private(set) var members: [MemberUsage] = []
    package private(set) var groups: [GroupID: Group] = [:]
    /// Of the last poll.
    package private(set) var seconds = 0.0
    private var measuredAt: [NodeID: Double] = [:]

    package init() {}

    package func member(_ node: NodeID) -> MemberUsage? { members.first { $0.node == node } }

    /// - Parameters:
    ///   - polled: of the members that responded.
    ///   - now: a monotonic clock, in seconds.
    package mutating func record(_ polled: [MemberUsage], placements: [Placement], at now: Double) {
        for member in polled { measuredAt[member.node] = now }
        measuredAt = measuredAt.filter { now - $0.value <= Self.lifetimeSeconds }
        let fresh = Set(polled.map(\.node))
        let kept = members.filter { measuredAt[$0.node] != nil && !fresh.contains($0.node) }
        members = (polled + kept).sorted { $0.node < $1.node }

        var next: [GroupID: Group] = Dictionary(minimumCapacity: placements.count)
        for placement in placements where !placement.isDeleted {
            next[placement.group] = Group(incarnation: placement.incarnation)
        }
        for member in members {
            for replica in member.replicas {
                guard var group = next[replica.group] ?? (replica.group.isPlaced ? nil : Group())
                else { continue }
                group.bytes = max(group.bytes, replica.bytes)
                group.isMeasured = true
                group.requestsPerSecond += replica.requestsPerSecond
                // A deposed leader may not know it yet.
                if let term = replica.leaderTerm, term > group.term {
                    (group.leader, group.term) = (member.node, term)
                }
                next[replica.group] = group
            }
        }
        let remaining = Self.shrinkSeconds / (Self.shrinkSeconds + max(0, now - seconds))
        for index in next.indices {
            let (id, group) = next[index]
            let old = groups[id].flatMap { $0.incarnation == group.incarnation ? $0 : nil }
            next.values[index].bytes = max(group.bytes, UInt64(Double(old?.bytes ?? 0) * remaining))
            next.values[index].disturbedAt = old?.term == group.term ? old?.disturbedAt ?? now : now
        }
        (groups, seconds) = (next, now)
    }

    /// Of the group's largest replica as last measured, without smoothing.
    package func measuredBytes(of group: GroupID) -> UInt64 {
        members.flatMap(\.replicas).filter { $0.group == group }.map(\.bytes).max() ?? 0
    }

    /// A transfer that fails is then not tried again at once.
    package mutating func noteOrdered(_ transfers: [LeaderMove]) {
        for transfer in transfers { groups[transfer.group]?.disturbedAt = seconds }
    }

    func hasSteadyLeader(_ group: Group) -> Bool {
        group.leader != nil && seconds - group.disturbedAt >= Self.leaderRestSeconds
    }
}
