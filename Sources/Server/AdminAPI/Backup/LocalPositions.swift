import Primitives
import RecordModel
import StoreAPI

/// Where this member's replicas of all archived groups stand. While that stays the same, the coordinator of an idle
/// archive does not ask the groups for changes, which would wake each of them.
///
/// It is only a hint. Every stored segment still rests on a linearizable read of each group.
struct LocalPositions: Equatable {
    private var groups: [KeyspaceID: GroupStatus] = [:]
    /// Covers the users, the settings and the list of keyspaces.
    private var system: Revision?

    /// nil if a write could go unnoticed: this member lacks a replica, or some replica is not healthy.
    init?(of keyspaces: [KeyspaceID], in store: any Store) {
        system = store.revision(of: .system)
        for keyspace in keyspaces {
            guard let status = store.status(of: keyspace), status.leader != nil,
                store.location(of: keyspace) == .here, store.isTrusted(keyspace),
                store.availability(of: keyspace)?.missing.isEmpty != false
            else { return nil }
            groups[keyspace] = status
        }
    }
}
