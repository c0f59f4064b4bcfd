import Primitives
import RecordModel

/// A Raft group that a backup holds: a keyspace, or a shard that serves.
package struct ArchiveGroup: Hashable, Sendable {
    package var id: KeyspaceID
    /// nil for a built-in keyspace.
    package var created: KeyspaceCreation?
    /// The members that serve it, in the order in which to try them.
    package var holders: [NodeID]
    /// The holders that do not respond to probes.
    package var unreachable: Set<NodeID>
    /// Of a shard.
    package var map: ShardMap?
    /// It was filled by a restore into the running cluster, so its first part in the archive has all its rows.
    package var isRestored: Bool

    package init(
        id: KeyspaceID, created: KeyspaceCreation?, holders: [NodeID],
        unreachable: Set<NodeID> = [], map: ShardMap? = nil, isRestored: Bool = false
    ) {
        self.id = id
        self.created = created
        self.holders = holders
        self.unreachable = unreachable
        self.map = map
        self.isRestored = isRestored
    }

    package var identity: String { KeyspaceCreation.identity(of: id.name, created) }

    var shard: ShardMap.Shard? { map?.shards.first { id.whole.shard($0.number) == id } }

    /// The reachable holders, or all if none is.
    var candidates: [NodeID] {
        let reachable = holders.filter { !unreachable.contains($0) }
        return reachable.isEmpty ? holders : reachable
    }

    /// The same group, with this member as the first to try.
    func preferring(_ member: NodeID?) -> ArchiveGroup {
        var group = self
        group.holders = holders.filter { $0 == member } + holders.filter { $0 != member }
        return group
    }
}

/// How far the archive has got in one group.
package struct ArchivePosition: Hashable, Sendable {
    package var id: KeyspaceID
    package var created: KeyspaceCreation?
    /// A shard's `ShardMap.identity`. A manifest need not state it.
    package var shardOf: String?
    package var revision: Revision
    /// Every write to the group that was acknowledged before this time is archived.
    package var covered: UTCTime

    package init(
        id: KeyspaceID, created: KeyspaceCreation?, shardOf: String?, revision: Revision,
        covered: UTCTime
    ) {
        self.id = id
        self.created = created
        self.shardOf = shardOf
        self.revision = revision
        self.covered = covered
    }

    package init(of group: ArchiveGroup, revision: Revision, covered: UTCTime) {
        self.init(
            id: group.id, created: group.created, shardOf: group.map?.identity, revision: revision,
            covered: covered)
    }

    package var identity: String { KeyspaceCreation.identity(of: id.name, created) }
}
