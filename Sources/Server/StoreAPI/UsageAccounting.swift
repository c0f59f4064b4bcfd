import MultiRaft
import Primitives

/// A member's measurements of itself and of the cluster (docs/operations/capacity.md). It does no networking: the
/// caller carries measurements between the members.
package protocol UsageAccounting: Sendable {
    /// The members that respond to this one, including itself.
    var reachable: Set<NodeID> { get }
    /// Without measurements that are too old.
    var cluster: ClusterUsage { get }

    /// nil while the member is stopping, or cannot read group 0.
    func measure() async -> MemberUsage?
    func record(_ polled: [MemberUsage])
    /// - Parameter targetPercent: from 1 to 100.
    func estimate(targetPercent: Int) -> CapacityEstimate

    /// For the leader of group 0, which sends each move to its group's leader.
    func planLeaders() async -> [LeaderMove]
    /// - Returns: whether the transfer has begun.
    func transferLeadership(for move: LeaderMove) async -> Bool
}
