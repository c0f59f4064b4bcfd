import MultiRaft
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Keyspaces` (docs/operations/keyspaces.md).
package struct KeyspacesService: StoreService {
    package let store: any Store

    private let backups: BackupScheduler

    package init(store: any Store, backups: BackupScheduler) {
        self.store = store
        self.backups = backups
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Keyspaces.list: unary(Spine_V1_ListKeyspacesRequest.self) { wire, call in
                Task {
                    await respond(
                        to: call, only: wire.name, linearizable: !wire.serializable,
                        mustExist: true,
                        withAuditGroups: wire.withAuditGroups
                    )
                }
            },
            MethodPath.Keyspaces.create: unary(Spine_V1_CreateKeyspaceRequest.self) {
                wire, call throws(EtcdError) in
                let keyspace = try Self.checked(name: wire.name, replicas: wire.replicas)
                let source = KeyspaceID(name: wire.restoredFrom)
                guard wire.restoredFrom.isEmpty || source?.isFHIR == keyspace.isFHIR else {
                    throw .malformed(
                        "restored_from must name a keyspace, and a FHIR base only for a FHIR base")
                }
                let sharded = try ShardMap(wire, keyspace).map {
                    KeyspaceRequest.createSharded(
                        $0, allowsFewer: wire.allowFewer, restoring: source)
                }
                change(
                    sharded
                        ?? .create(
                            keyspace, replicas: Int(wire.replicas), allowsFewer: wire.allowFewer,
                            restoring: source),
                    of: keyspace, call)
            },
            MethodPath.Keyspaces.createSplit: unary(Spine_V1_CreateSplitKeyspaceRequest.self) {
                wire, call throws(EtcdError) in
                let keyspace = try Self.checked(name: wire.name, replicas: wire.replicas)
                change(
                    .createSharded(try ShardMap(wire, keyspace), allowsFewer: false), of: keyspace,
                    call)
            },
            MethodPath.Keyspaces.setReplicas: unary(Spine_V1_SetReplicasRequest.self) {
                wire, call throws(EtcdError) in
                if let group = KeyspaceID(groupName: wire.name), group.isShard {
                    throw .malformed(
                        "all shards or partitions have the same replica count; name keyspace \(group.whole)"
                    )
                }
                guard KeyspaceID.auditGroup(named: wire.name) == nil else {
                    throw .precondition("the replica count of an audit group cannot change")
                }
                let keyspace = try Self.checked(name: wire.name, replicas: wire.replicas)
                change(
                    .setReplicas(keyspace, Int(wire.replicas)), of: keyspace, call)
            },
            MethodPath.Keyspaces.delete: unary(Spine_V1_DeleteKeyspaceRequest.self) {
                wire, call throws(EtcdError) in
                guard let keyspace = KeyspaceID(groupName: wire.name), !keyspace.isShard else {
                    throw .unknownKeyspace(wire.name)
                }
                change(.delete(keyspace), of: keyspace, call)
            },
        ]
    }

    private static func checked(name: String, replicas: UInt32) throws(EtcdError) -> KeyspaceID {
        guard let keyspace = KeyspaceID(name: name) else {
            throw .malformed("a keyspace's name has \(KeyspaceID.nameRule)")
        }
        guard Placement.replicaCounts.contains(Int(replicas)) else {
            throw .malformed("a keyspace has 1, 3 or 5 replicas, not \(replicas)")
        }
        return keyspace
    }

    private func change(
        _ request: KeyspaceRequest, of keyspace: KeyspaceID, _ call: ServiceCall
    ) {
        let context = call.context(.system)
        Task {
            var unarchived: String?
            if case .delete = request, keyspace.isPlaced, keyspace.auditGroup == nil,
                store.location(of: keyspace) != .unknown || store.shards(of: keyspace) != nil
            {
                unarchived = await backups.awaitArchive()
            }
            switch await store.change(request, context) {
            case .failure(let error): call.fail(error)
            case .success:
                if case .create(_, _, _, nil) = request { await backups.holdHistory(of: keyspace) }
                await respond(
                    to: call, only: keyspace.name, linearizable: false, mustExist: false,
                    warning: unarchived.map { "keyspace \(keyspace) is deleted, and \($0)" })
            }
        }
    }

    private func respond(
        to call: ServiceCall, only name: String, linearizable: Bool, mustExist: Bool,
        withAuditGroups: Bool = true, warning: String? = nil
    ) async {
        switch await store.keyspaces(linearizable: linearizable, call.context(.system)) {
        case .failure(let error): call.fail(error)
        case .success(let report):
            var response = Spine_V1_KeyspacesResponse()
            response.warning = warning ?? ""
            response.keyspaces = states(report).filter {
                (name.isEmpty || $0.name == name)
                    && (withAuditGroups || KeyspaceID.auditGroup(named: $0.name) == nil)
            }
            guard !response.keyspaces.isEmpty || !mustExist else {
                return call.fail(EtcdError.unknownKeyspace(name))
            }
            call.succeed(response)
        }
    }

    /// The built-in keyspaces, then the others and the audit log's groups by name.
    package func states(_ report: KeyspaceReport) -> [Spine_V1_KeyspaceState] {
        let shards = Dictionary(
            grouping: report.placements.filter(\.keyspace.isShard), by: \.keyspace.whole.name)
        let created =
            report.placements.filter { !$0.keyspace.isShard }.map { state(of: $0, report) }
            + shards.values.map { state(ofShards: $0, report) }
        return KeyspaceID.all.map { state(of: $0, report) } + created.sorted { $0.name < $1.name }
    }

    private func state(of builtIn: KeyspaceID, _ report: KeyspaceReport) -> Spine_V1_KeyspaceState {
        var state = Spine_V1_KeyspaceState()
        (state.name, state.builtIn) = (builtIn.name, true)
        state.servedHere = store.location(of: builtIn) == .here
        state.replicasWanted = UInt32(report.membership.voters.count)
        state.replicas = report.membership.members.filter { !$0.isStorage || builtIn == .system }
            .map {
                Self.replica(
                    on: $0.node, of: builtIn.group,
                    $0.role == .voter ? .serving : $0.role == .leaving ? .leaving : .learner, report
                )
            }
        return state
    }

    private func state(of placement: Placement, _ report: KeyspaceReport) -> Spine_V1_KeyspaceState
    {
        var state = Spine_V1_KeyspaceState()
        (state.name, state.deleting) = (placement.name, placement.isDeleted)
        state.incarnation = placement.incarnation
        state.restoring = placement.origin == .restoring
        state.servedHere = store.location(of: placement.keyspace) == .here
        state.replicasWanted = UInt32(placement.replicasWanted)
        state.replicas = placement.replicas.map {
            var replica = Self.replica(
                on: $0.node, of: placement.group,
                .init(rawValue: Int($0.state.rawValue)) ?? .unspecified, report)
            replica.rebuild = rebuild(of: $0, in: placement, report)
            return replica
        }
        return state
    }

    private func rebuild(
        of replica: Placement.Replica, in placement: Placement, _ report: KeyspaceReport
    )
        -> Spine_V1_KeyspaceReplica.Rebuild
    {
        guard replica.state == .serving, report.health[replica.node].overall != .healthy,
            report.membership.autopilotSeconds != nil,
            let dead = report.membership.member(replica.node), !dead.isDrained,
            dead.role != .leaving
        else { return .unspecified }
        func zone(_ node: NodeID) -> String? { report.records.first { $0.id == node }?.zone }
        let hasTarget = report.membership.staying.contains {
            ($0.role == .voter || $0.isStorage) && !$0.isDrained
                && report.health[$0.node].overall == .healthy
                && zone($0.node) == zone(dead.node)
                && placement.replica(on: $0.node)?.state != .serving
        }
        return hasTarget ? .expected : .noMemberInZone
    }

    /// The shards that serve, in key order; or those that are not erased yet, once the keyspace is deleted.
    private func state(ofShards placements: [Placement], _ report: KeyspaceReport)
        -> Spine_V1_KeyspaceState
    {
        let keyspace = placements[0].keyspace.whole
        let serving = report.shardMap(of: keyspace)?.shards.compactMap { shard in
            placements.first { $0.group == keyspace.shard(shard.number).group }
        }
        var whole = Spine_V1_KeyspaceState()
        (whole.name, whole.deleting, whole.replicasWanted) = (
            keyspace.name, serving == nil, UInt32(placements[0].replicasWanted)
        )
        whole.incarnation = report.shardMap(of: keyspace)?.incarnation ?? 0
        whole.movedFrom = report.shardMap(of: keyspace)?.movedFrom?.name ?? ""
        whole.shards = (serving ?? placements).map { state(of: $0, report) }
        whole.restoring = whole.shards.contains(where: \.restoring)
        return whole
    }

    private static func replica(
        on node: NodeID, of group: GroupID, _ state: Spine_V1_KeyspaceReplica.State,
        _ report: KeyspaceReport
    )
        -> Spine_V1_KeyspaceReplica
    {
        let record = report.records.first { $0.id == node }
        var replica = Spine_V1_KeyspaceReplica()
        (replica.memberID, replica.state) = (node.rawValue, state)
        (replica.memberName, replica.zone) = (record?.name ?? "", record?.zone ?? "")
        (replica.clientUrls, replica.reachable) = (
            record?.clientURLs ?? [], report.reachable.contains(node)
        )
        replica.quarantined = report.quarantined[node]?.contains(group) ?? false
        replica.health = report.health[node][group].rawValue
        return replica
    }
}
