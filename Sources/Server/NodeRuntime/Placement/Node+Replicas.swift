import MultiRaft
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// For components that keep state for each of this node's replicas. Nothing here reads the disk.
extension Node {
    /// The created keyspaces, as far as this node has applied group 0.
    package var createdKeyspaces: [KeyspaceID] {
        placements.membership.roster.allPlacements.filter { !$0.isDeleted }.map(\.keyspace)
    }

    /// nil without a replica.
    package func restoreProgress(of keyspace: KeyspaceID) -> RestoreProgress? {
        context.stores[keyspace.group]?.restoreProgress
    }

    /// The revision of group 0 from which this node knows the placements.
    package var placementRevision: UInt64 { placements.membership.roster.placementRevision }

    /// This node's replica of a created keyspace; nil unless it serves.
    package func servingReplica(of keyspace: KeyspaceID) -> ReplicaID? {
        guard let placement = placements.membership.roster.placement(of: keyspace.group),
            !placement.isDeleted, let own = placement.replica(on: id), own.state == .serving
        else { return nil }
        return own.id
    }
}
