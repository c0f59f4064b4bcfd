import MultiRaft
import Primitives
import RecordModel

/// The members with their maintenance state, as one member sees them.
package struct MemberReport: Sendable {
    package var membership: Membership
    /// Of the members that have started.
    package var records: [MemberRecord]
    package var reachable: Set<NodeID>
    package var leaders: [KeyspaceID: NodeID]
    /// The keyspaces and shards in which each member's replica is quarantined.
    package var quarantined: [NodeID: [KeyspaceID]] = [:]
    package var drainedReplicas: [DrainedReplica] = []
    package var health = ClusterHealth()
    package var safety = ClusterSafety()
    package var healing = HealingProgress()

    package init(
        membership: Membership, records: [MemberRecord], reachable: Set<NodeID>,
        leaders: [KeyspaceID: NodeID]
    ) {
        self.membership = membership
        self.records = records
        self.reachable = reachable
        self.leaders = leaders
    }
}
