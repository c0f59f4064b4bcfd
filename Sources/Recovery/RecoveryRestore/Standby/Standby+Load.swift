import AccessModel
import BackupRepository
import Foundation
import Primitives
import RecordModel
import RecoveryRepository
import SpineClient
import StoreAPI
import WireProtocol

/// Gives a standby the keyspaces and shards of a backup, and loads groups as an online restore does.
extension Standby {
    /// Deletes the created keyspaces that are not among these.
    func keepOnly(_ names: Set<String>) async throws {
        let present: Set<String> = Set(
            groups.keys.compactMap { KeyspaceID(nameOrShard: $0) }.filter(\.isPlaced).map(
                \.whole.name))
        for name in present.subtracting(names).sorted() { try await delete(name) }
    }

    /// Creates the keyspaces of these groups, or gives them their shards. A shard that stays keeps its rows.
    func shape(_ keyspaces: [RestoredKeyspace]) async throws {
        let listed: [Spine_V1_KeyspaceState] = try await client.keyspaces() ?? []
        var seen: Set<KeyspaceID> = []
        for group in keyspaces where seen.insert(group.id.whole).inserted {
            guard let replicas = group.replicas else { continue }
            var map: ShardMap? = group.id.isShard ? group.metadata.shardMap?.settled : nil
            map?.replicas = replicas
            let name: String = group.id.whole.name
            if let found = listed.first(where: { $0.name == name }),
                found.deleting || found.shards.isEmpty != (map == nil)
                    || found.incarnation != map?.incarnation ?? found.incarnation
            {
                try await delete(name, isBegun: found.deleting)
            }
            try await change(name) {
                ($0.replicas, $0.shardMap) = (UInt32(replicas), Data(map?.encoded ?? []))
            }
            let wanted: [String] = (map?.groups ?? [group.id]).map(\.name)
            groups = groups.filter {
                KeyspaceID(nameOrShard: $0.key)?.whole.name != name || wanted.contains($0.key)
            }
            for each in wanted where groups[each] == nil { try await refresh(each) }
        }
    }

    /// Empties a group for the rows of `restore`.
    func begin(_ keyspace: RestoredKeyspace, with restore: OnlineRestore) async throws {
        let name: String = keyspace.id.name
        // This fails if a promotion has begun meanwhile.
        if groups[name]?.state.restoreID == id, groups[name]?.state.isStandby == true {
            try await step(name) { ($0.identity, $0.finished) = ("", "") }
        }
        try await restore.begin(keyspace)
        try await refresh(name)
    }

    func restore(of source: any RestoreSource) -> OnlineRestore {
        OnlineRestore(
            StandbySource(source, id: id), named: "the archive", client: client,
            discardsInterrupted: true,
            workspace: workspace)
    }

    /// Keeps the cursor that this object has seen, so that its next step fails if another process has changed that.
    func refresh(_ name: String) async throws {
        var state: RestoreState = try await client.restoreState(keyspace: name)
        if let known = groups[name]?.state, known.restoreID == state.restoreID {
            state.cursor = known.cursor
        }
        groups[name] = try Group(state)
    }

    private func delete(_ name: String, isBegun: Bool = false) async throws {
        if !isBegun { try await change(name) { $0.replicas = 0 } }
        groups = groups.filter { KeyspaceID(nameOrShard: $0.key)?.whole.name != name }
        try await InterruptedRestore(in: client, only: .default).awaitDeletion(
            of: name, timeout: .seconds(60))
        workspace.note("keyspace \(name) deleted")
    }

    private func change(_ name: String, _ fill: (inout Spine_V1_ShapeStandbyRequest) -> Void)
        async throws
    {
        var request = Spine_V1_ShapeStandbyRequest()
        (request.keyspace, request.name) = (KeyspaceID.default.name, name)
        fill(&request)
        _ = try await client.standbyStep(MethodPath.Recovery.shapeStandby, request)
    }
}

/// A backup under the restore ID of a standby.
final class StandbySource: RestoreSource {
    private let source: any RestoreSource
    let id: String
    var keyspaces: [RestoredKeyspace]
    var cluster: ClusterID? { source.cluster }
    var policy: Policy? { source.policy }
    var settings: ClusterSettings? { source.settings }

    init(_ source: any RestoreSource, id: String) {
        (self.source, self.id, keyspaces) = (source, id, source.keyspaces)
    }

    func rows(of keyspace: KeyspaceID, skippingThrough key: Bytes?) throws -> any RowStream {
        try source.rows(of: keyspace, skippingThrough: key)
    }
}
