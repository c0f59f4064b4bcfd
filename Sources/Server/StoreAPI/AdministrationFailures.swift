import MultiRaft
import RecordModel

/// Why a change of membership was not made.
package enum MembershipFailure: Error, Hashable, Sendable {
    case refused(MembershipRefusal)
    /// Nothing is known to have been done, or it goes on (`NodeError`).
    case node(NodeError)
}

/// Why leadership was not handed over.
package enum LeaderTransferError: Error, Hashable, Sendable {
    /// This node does not lead the group.
    case notLeader
    /// The target has no replica that could lead.
    case badTarget
    /// The target did not come to lead in time, or somebody else leads now.
    case failed
}

package enum UpgradeFailure: Error, Sendable {
    case node(NodeError)
    /// These members do not offer the level, or are not connected. Nothing was changed.
    case notOffered(ClusterLevel, by: [MemberLevel])
}
