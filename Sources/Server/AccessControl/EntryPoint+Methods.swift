import AccessModel
import struct Foundation.Data
import Primitives
import RecordModel
import SwiftProtobuf
import WireProtocol

/// The permission of every gRPC method, which the JSON gateway's routes share. `spined` does not start with a method
/// that is missing here. docs/security.md has the same table.
extension EntryPoint {
    package static let methods: [String: EntryPoint] = Dictionary(
        uniqueKeysWithValues: [records, cluster, recovery, access].joined().map { path, entry in
            var named = entry
            named.name = String(path.split(separator: ".").last ?? "")
            return (path, named)
        })

    private static let administer = Requirement.duty(.administer)
    private static let operate = Requirement.duty(.operate)
    private static let recover = Requirement.duty(.recover)

    private static let keyMethods = [
        MethodPath.KV.range, MethodPath.KV.put, MethodPath.KV.txn, MethodPath.Watch.watch,
        MethodPath.Lease.grant, MethodPath.Lease.revoke, MethodPath.Lease.keepAlive,
        MethodPath.Lease.timeToLive, MethodPath.Lease.leases,
        MethodPath.Lock.lock, MethodPath.Lock.unlock,
        MethodPath.Election.campaign, MethodPath.Election.proclaim, MethodPath.Election.leader,
        MethodPath.Election.observe, MethodPath.Election.resign,
        MethodPath.Records.get, MethodPath.Records.query, MethodPath.Records.history,
        MethodPath.Records.feed, MethodPath.Records.write, MethodPath.Records.pipeline,
        MethodPath.Records.openSession, MethodPath.Records.keepSession,
        MethodPath.Records.closeSession,
        MethodPath.Records.retention, MethodPath.Records.readSnapshot, MethodPath.Transfer.read,
    ]

    private static let records: [(String, EntryPoint)] =
        keyMethods.map { ($0, EntryPoint(.keys)) } + history
        + MethodPath.reflection.map { ($0, EntryPoint(.anyone)) }

    private static let history: [(String, EntryPoint)] = [
        (
            MethodPath.KV.deleteRange,
            EntryPoint(.keys, Etcdserverpb_DeleteRangeRequest.self, .none)
                .refined(Etcdserverpb_DeleteRangeRequest.self) { entry, request, _ in
                    let range = KeyRange(key: Bytes(request.key), rangeEnd: Bytes(request.rangeEnd))
                    if range.isWholeKeyspace {
                        (entry.auditing, entry.needsApproval) = (.durable, true)
                    }
                }
        ),
        (
            MethodPath.KV.compact,
            EntryPoint(administer, Etcdserverpb_CompactionRequest.self, approved: true)
        ),
        (
            MethodPath.Records.setRetention,
            EntryPoint(administer, Spine_V1_SetRetentionRequest.self, approved: true)
                .refined(Spine_V1_SetRetentionRequest.self) { entry, request, _ in
                    entry.needsApproval = (try? Retention(request.policy)) != .all
                }
        ),
        (
            MethodPath.Records.hold,
            EntryPoint(recover, Spine_V1_HoldRequest.self, approved: true)
                .refined(Spine_V1_HoldRequest.self) { entry, request, _ in
                    entry.relax(hold: request.name)
                }
        ),
        (
            MethodPath.Records.releaseHold,
            EntryPoint(recover, Spine_V1_ReleaseHoldRequest.self, approved: true)
                .refined(Spine_V1_ReleaseHoldRequest.self) { entry, request, _ in
                    entry.relax(hold: request.name)
                }
        ),
        (
            MethodPath.Records.openSnapshot,
            EntryPoint(.keys, Spine_V1_OpenSnapshotRequest.self, .queued)
        ),
        // The token holds the keys at which shards begin, which may name patients.
        (
            MethodPath.Records.closeSnapshot,
            EntryPoint(.keys, Spine_V1_CloseSnapshotRequest.self, .queued) { $0.snapshot = Data() }
                .described(Spine_V1_CloseSnapshotRequest.self) { request in
                    HeldSnapshot(token: Bytes(request.snapshot))
                        .map { String(decoding: $0.id.holdName, as: UTF8.self) } ?? "invalid"
                }
        ),
    ]

    /// The archive's holds are part of the backup settings. Any other belongs to a reader of the keyspace.
    private mutating func relax(hold name: String) {
        guard !RetentionHold(name: Bytes(name.utf8), revision: .none, expiry: 0).isForBackup else {
            return
        }
        (requirement, needsApproval, auditing) = (.keys, false, .queued)
    }

    private static let cluster: [(String, EntryPoint)] = [
        (MethodPath.Cluster.memberList, EntryPoint(.user).withoutQuorum),
        (MethodPath.Maintenance.status, EntryPoint(.user).withoutQuorum),
        (MethodPath.Zones.get, EntryPoint(.user).withoutQuorum),
        (MethodPath.Clocks.get, EntryPoint(.user).withoutQuorum),
        (MethodPath.Upgrade.status, EntryPoint(.user).withoutQuorum),
        (
            MethodPath.Cluster.memberAdd,
            EntryPoint(operate, Etcdserverpb_MemberAddRequest.self, approved: true)
        ),
        // A new peer URL can send a member's replicas to another host.
        (
            MethodPath.Cluster.memberUpdate,
            EntryPoint(operate, Etcdserverpb_MemberUpdateRequest.self, approved: true)
        ),
        (
            MethodPath.Cluster.memberRemove,
            EntryPoint(operate, Etcdserverpb_MemberRemoveRequest.self)
        ),
        (
            MethodPath.Cluster.memberPromote,
            EntryPoint(operate, Etcdserverpb_MemberPromoteRequest.self)
        ),
        (
            MethodPath.Maintenance.alarm,
            EntryPoint(operate, Etcdserverpb_AlarmRequest.self, .queued)
                .refined(Etcdserverpb_AlarmRequest.self) { entry, request, _ in
                    if request.action == .get {
                        (entry.requirement, entry.auditing) = (.user, .none)
                    }
                }
        ),
        (
            MethodPath.Maintenance.defragment,
            EntryPoint(operate, Etcdserverpb_DefragmentRequest.self)
        ),
        (
            MethodPath.Maintenance.hash,
            EntryPoint(operate, Etcdserverpb_HashRequest.self, .queued).withoutQuorum
        ),
        (
            MethodPath.Maintenance.hashKV,
            EntryPoint(operate, Etcdserverpb_HashKVRequest.self, .queued).withoutQuorum
        ),
        (
            MethodPath.Maintenance.moveLeader,
            EntryPoint(operate, Etcdserverpb_MoveLeaderRequest.self, .queued)
        ),
        (MethodPath.Keyspaces.list, EntryPoint(.user).withoutQuorum),
        (
            MethodPath.Keyspaces.create,
            EntryPoint(operate, Spine_V1_CreateKeyspaceRequest.self) { $0.shardMap = Data() }
                .refined(Spine_V1_CreateKeyspaceRequest.self) { entry, request, _ in
                    if request.allowFewer || !request.restoredFrom.isEmpty {
                        entry.requirement = recover
                    }
                }
        ),
        (
            MethodPath.Keyspaces.delete,
            EntryPoint(administer, Spine_V1_DeleteKeyspaceRequest.self, approved: true)
        ),
        (
            MethodPath.Keyspaces.createSplit,
            EntryPoint(operate, Spine_V1_CreateSplitKeyspaceRequest.self)
        ),
        (
            MethodPath.Keyspaces.setReplicas,
            EntryPoint(operate, Spine_V1_SetReplicasRequest.self, approved: true)
                .refined(Spine_V1_SetReplicasRequest.self) { entry, request, _ in
                    entry.needsApproval = request.replicas < 3
                }
        ),
        (MethodPath.Capacity.get, EntryPoint(.duty(.monitor)).withoutQuorum),
        // The keys at which shards begin may name patients.
        (MethodPath.Keyspaces.shards, EntryPoint(.duty(.listShards))),
        (MethodPath.Keyspaces.reshard, EntryPoint(operate, Spine_V1_ReshardRequest.self)),
        (
            MethodPath.Keyspaces.listDoubts,
            EntryPoint(recover, Spine_V1_ListDoubtsRequest.self, .queued)
        ),
        (
            MethodPath.Keyspaces.settleDoubt,
            EntryPoint(recover, Spine_V1_SettleDoubtRequest.self, approved: true)
        ),
        (MethodPath.Members.getFHIRPorts, EntryPoint(.anyone)),
        (MethodPath.Members.get, EntryPoint(.user).withoutQuorum),
        (
            MethodPath.Members.change,
            EntryPoint(operate, Spine_V1_ChangeMembersRequest.self, approved: true)
                .refined(Spine_V1_ChangeMembersRequest.self) { entry, request, _ in
                    // As with MemberAdd: a new member receives every record.
                    let addsMember =
                        switch request.change {
                        case .addStandby, .addStorage: true
                        case .replace(let replace): replace.learnerID == 0
                        case .drain, .autopilot, nil: false
                        }
                    entry.needsApproval = addsMember && !request.dryRun
                }
        ),
        (MethodPath.Zones.require, EntryPoint(operate, Spine_V1_RequireZonesRequest.self)),
        (MethodPath.Zones.prefer, EntryPoint(operate, Spine_V1_PreferZoneRequest.self)),
        (
            MethodPath.Zones.override,
            EntryPoint(operate, Spine_V1_OverrideZonesRequest.self, .queued).withoutQuorum
        ),
        (MethodPath.Settings.get, EntryPoint(.duty(.monitor))),
        // Another base takes a service's records out of the record policy.
        (
            MethodPath.Settings.set,
            EntryPoint(administer, Spine_V1_SetSettingRequest.self, approved: true)
                .showingFingerprints
        ),
        (
            MethodPath.Settings.restore,
            EntryPoint(recover, Spine_V1_RestoreSettingsRequest.self) { $0.settings = Data() }
        ),
        (MethodPath.Settings.getLoadRules, EntryPoint(recover, Spine_V1_GetLoadRulesRequest.self)),
        (MethodPath.Upgrade.hold, EntryPoint(operate, Spine_V1_UpgradeRequest.self)),
        (MethodPath.Upgrade.finalize, EntryPoint(operate, Spine_V1_UpgradeRequest.self)),
    ]

    private static let recovery: [(String, EntryPoint)] = [
        (MethodPath.Backup.status, EntryPoint(.duty(.monitor))),
        (MethodPath.Recovery.status, EntryPoint(.duty(.monitor))),
        (MethodPath.Backup.takePoint, EntryPoint(.duty(.takeBackup), Spine_V1_BackupRequest.self)),
        (
            MethodPath.Backup.enable,
            EntryPoint(recover, Spine_V1_BackupSettings.self, approved: true)
        ),
        (
            MethodPath.Backup.disable,
            EntryPoint(recover, Spine_V1_BackupRequest.self, approved: true)
        ),
        // Each transaction that it writes is audited.
        (MethodPath.Reconcile.replay, EntryPoint(recover)),
        (MethodPath.Reconcile.revert, EntryPoint(recover)),
        (MethodPath.Reconcile.placeHolds, EntryPoint(recover)),
        (MethodPath.Reconcile.clearHolds, EntryPoint(recover)),
        (
            MethodPath.Reconcile.listHolds,
            EntryPoint(recover, Spine_V1_ListHoldsRequest.self, .queued) { $0.after = Data() }
        ),
        (
            MethodPath.Backup.checkDocuments,
            EntryPoint(recover, Spine_V1_CheckDocumentsRequest.self)
        ),
        // The key of a resource may identify a patient.
        (MethodPath.Backup.getDocumentReport, EntryPoint(recover, Spine_V1_BackupRequest.self)),
        (MethodPath.Backup.adoptDocuments, EntryPoint(recover, Spine_V1_BackupRequest.self)),
        (MethodPath.Backup.release, EntryPoint(recover, Spine_V1_BackupRequest.self)),
        (
            MethodPath.Backup.sign,
            EntryPoint(recover, Spine_V1_SignManifestRequest.self) { $0.manifest = Data() }
        ),
        (
            MethodPath.Maintenance.snapshot,
            EntryPoint(recover, Etcdserverpb_SnapshotRequest.self, approved: true)
        ),
        (
            MethodPath.Recovery.createSnapshot,
            EntryPoint(recover, Spine_V1_CreateSnapshotRequest.self, approved: true)
        ),
        (MethodPath.Recovery.beginRestore, EntryPoint(recover, Spine_V1_BeginRestoreRequest.self)),
        // Only between a begin and a finish, which are audited.
        (MethodPath.Recovery.ingestRestoreRows, EntryPoint(recover)),
        (MethodPath.Recovery.followRestore, EntryPoint(recover)),
        (
            MethodPath.Recovery.shapeStandby,
            EntryPoint(recover, Spine_V1_ShapeStandbyRequest.self) { $0.shardMap = Data() }
        ),
        (
            MethodPath.Recovery.stepDown,
            EntryPoint(recover, Spine_V1_StepDownRequest.self, approved: true)
                .refined(Spine_V1_StepDownRequest.self) { entry, request, _ in
                    entry.needsApproval = request.step == .permit
                }
        ),
        (
            MethodPath.Recovery.finishRestore,
            EntryPoint(recover, Spine_V1_FinishRestoreRequest.self) { $0.digest = Data() }
        ),
        (
            MethodPath.Recovery.activateRestore,
            EntryPoint(recover, Spine_V1_ActivateRestoreRequest.self) { $0.metadata = Data() }
        ),
        // Only after a `begin`, which is audited.
        (MethodPath.Transfer.copy, EntryPoint(administer)),
        (
            MethodPath.Transfer.control,
            EntryPoint(administer, Spine_V1_TransferMessage.self)
                .described(Spine_V1_TransferMessage.self) { message in
                    command(in: message).map { "\($0.name) for mirror \($0.id)" } ?? "invalid"
                }
        ),
        (
            MethodPath.Transfer.fence,
            EntryPoint(administer, Spine_V1_TransferMessage.self, approved: true)
                .described(Spine_V1_TransferMessage.self) { message in
                    command(in: message).map { "\($0.name) for mirror \($0.id)" } ?? "invalid"
                }
        ),
        (MethodPath.Recovery.abortRestore, EntryPoint(recover, Spine_V1_AbortRestoreRequest.self)),
        (
            MethodPath.Access.restorePolicy,
            EntryPoint(recover, Spine_V1_RestorePolicyRequest.self) {
                ($0.policy, $0.rootPassword) = (Data(), "")
            }
        ),
    ]

    private static let access: [(String, EntryPoint)] = [
        (MethodPath.Auth.authenticate, EntryPoint(.anyone)),
        (MethodPath.Auth.status, EntryPoint(.anyone)),
        // As in etcd, users may read themselves and their own roles. `AuthService` checks the rest.
        (MethodPath.Auth.userGet, EntryPoint(.user)),
        (MethodPath.Auth.roleGet, EntryPoint(.user)),
        (MethodPath.Access.getOwnPolicy, EntryPoint(.user)),
        (MethodPath.Auth.userList, EntryPoint(.duty(.audit))),
        (MethodPath.Auth.roleList, EntryPoint(.duty(.audit))),
        (MethodPath.Access.getPolicy, EntryPoint(.duty(.audit))),
        (
            MethodPath.Access.readAudit,
            EntryPoint(.duty(.audit), Spine_V1_ReadAuditRequest.self, .queued)
                .refined(Spine_V1_ReadAuditRequest.self) { entry, request, _ in
                    if request.statusOnly { entry.auditing = .none }
                }
        ),
        (
            MethodPath.Access.findPatients,
            EntryPoint(.duty(.audit), Spine_V1_FindPatientsRequest.self, .queued)
        ),
        (MethodPath.Auth.enable, EntryPoint(administer, Etcdserverpb_AuthEnableRequest.self)),
        (
            MethodPath.Auth.disable,
            EntryPoint(administer, Etcdserverpb_AuthDisableRequest.self, approved: true)
        ),
        (
            MethodPath.Auth.userAdd,
            EntryPoint(administer, Etcdserverpb_AuthUserAddRequest.self) {
                ($0.password, $0.hashedPassword) = ("", "")
            }
        ),
        (
            MethodPath.Auth.userChangePassword,
            EntryPoint(administer, Etcdserverpb_AuthUserChangePasswordRequest.self) {
                ($0.password, $0.hashedPassword) = ("", "")
            }
        ),
        (
            MethodPath.Auth.userDelete,
            EntryPoint(administer, Etcdserverpb_AuthUserDeleteRequest.self)
        ),
        (
            MethodPath.Auth.userGrantRole,
            EntryPoint(administer, Etcdserverpb_AuthUserGrantRoleRequest.self)
        ),
        (
            MethodPath.Auth.userRevokeRole,
            EntryPoint(administer, Etcdserverpb_AuthUserRevokeRoleRequest.self)
        ),
        (MethodPath.Auth.roleAdd, EntryPoint(administer, Etcdserverpb_AuthRoleAddRequest.self)),
        (
            MethodPath.Auth.roleDelete,
            EntryPoint(administer, Etcdserverpb_AuthRoleDeleteRequest.self)
        ),
        (
            MethodPath.Auth.roleGrantPermission,
            EntryPoint(administer, Etcdserverpb_AuthRoleGrantPermissionRequest.self)
        ),
        (
            MethodPath.Auth.roleRevokePermission,
            EntryPoint(administer, Etcdserverpb_AuthRoleRevokePermissionRequest.self)
        ),
        (MethodPath.Access.getSigners, EntryPoint(.duty(.monitor))),
        (
            MethodPath.Access.rotateSigners,
            EntryPoint(administer, Spine_V1_RotateSignersRequest.self, approved: true)
        ),
        // It needs no approval, because it only withholds and an attack must be stopped at once.
        (MethodPath.Access.lockUser, EntryPoint(recover, Spine_V1_LockUserRequest.self)),
        (MethodPath.Access.unlockUser, EntryPoint(administer, Spine_V1_UnlockUserRequest.self)),
        (MethodPath.Access.setLimits, EntryPoint(administer, Spine_V1_SetLimitsRequest.self)),
        (
            MethodPath.Access.setAuditing,
            EntryPoint(administer, Spine_V1_SetAuditingRequest.self, approved: true)
                .described(Spine_V1_SetAuditingRequest.self) { request in
                    var size = request.keepBytes == 0 ? [] : ["keep \(request.keepBytes) bytes"]
                    if request.hasGroups { size.append("\(request.groups) groups") }
                    if request.hasDurable {
                        size.append("durable \(request.durable ? "on" : "off")")
                    }
                    let (reads, writes) = (
                        request.reads ? "on" : "off", request.writes ? "on" : "off"
                    )
                    let levels =
                        "keyspace \(request.keyspace.debugDescription): reads \(reads), writes \(writes)"
                    return (size + (request.keyspace.isEmpty ? [] : [levels])).joined(
                        separator: "; ")
                }
                .refined(Spine_V1_SetAuditingRequest.self) { entry, request, policy in
                    entry.needsApproval = reduces(request, policy)
                }
        ),
        (
            MethodPath.Access.setTwoPersonRule,
            EntryPoint(administer, Spine_V1_SetTwoPersonRuleRequest.self, approved: true)
                .described(Spine_V1_SetTwoPersonRuleRequest.self) {
                    "turn the rule \($0.enabled ? "on" : "off")"
                }
        ),
        (
            MethodPath.Access.setRecordPolicy,
            EntryPoint(administer, Spine_V1_SetRecordPolicyRequest.self, approved: true)
                .described(Spine_V1_SetRecordPolicyRequest.self) {
                    "turn the record policy \($0.enabled ? "on" : "off")"
                }
                .refined(Spine_V1_SetRecordPolicyRequest.self) { entry, request, _ in
                    entry.needsApproval = !request.enabled
                }
        ),
        (
            MethodPath.Access.setApprover,
            EntryPoint(administer, Spine_V1_SetApproverRequest.self, approved: true)
                .described(Spine_V1_SetApproverRequest.self) { request in
                    let name = request.name.debugDescription
                    return request.publicKey.isEmpty
                        ? "remove \(name)"
                        : "enrol \(name) with \(request.publicKey.debugDescription)"
                }
        ),
        // The signature is the authority.
        (
            MethodPath.Access.submitApproval,
            EntryPoint(.user, Spine_V1_SubmitApprovalRequest.self) { $0.approval = Data() }
        ),
    ]

    private static func command(in message: Spine_V1_TransferMessage) -> TransferCommand? {
        guard case .apply(let command)? = try? TransferRequest(decoding: Bytes(message.encoded))
        else { return nil }
        return command
    }

    private static func reduces(_ request: Spine_V1_SetAuditingRequest, _ policy: Policy) -> Bool {
        if request.keepBytes != 0, request.keepBytes < policy.auditBytesKept { return true }
        // With fewer groups, the cluster keeps less.
        if request.hasGroups, request.groups < policy.auditGroups { return true }
        if request.hasDurable, !request.durable, policy.isAuditDurable { return true }
        guard let keyspace = KeyspaceID(name: request.keyspace) else { return false }
        return !request.reads && policy.auditsReads(of: keyspace)
            || !request.writes && policy.auditsWrites(of: keyspace)
    }
}
