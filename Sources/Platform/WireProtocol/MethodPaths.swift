/// The `:path` of every method in the proto files: `/package.Service/Method`.
package enum MethodPath {
    /// Both versions of gRPC's reflection, whose messages are the same.
    package static let reflection: [String] = ["v1", "v1alpha"].map {
        "/grpc.reflection.\($0).ServerReflection/ServerReflectionInfo"
    }

    package enum KV {
        package static let range = "/etcdserverpb.KV/Range"
        package static let put = "/etcdserverpb.KV/Put"
        package static let deleteRange = "/etcdserverpb.KV/DeleteRange"
        package static let txn = "/etcdserverpb.KV/Txn"
        package static let compact = "/etcdserverpb.KV/Compact"
    }

    package enum Lease {
        package static let grant = "/etcdserverpb.Lease/LeaseGrant"
        package static let revoke = "/etcdserverpb.Lease/LeaseRevoke"
        package static let keepAlive = "/etcdserverpb.Lease/LeaseKeepAlive"
        package static let timeToLive = "/etcdserverpb.Lease/LeaseTimeToLive"
        package static let leases = "/etcdserverpb.Lease/LeaseLeases"
    }

    package enum Watch {
        package static let watch = "/etcdserverpb.Watch/Watch"
    }

    package enum Cluster {
        package static let memberAdd = "/etcdserverpb.Cluster/MemberAdd"
        package static let memberRemove = "/etcdserverpb.Cluster/MemberRemove"
        package static let memberUpdate = "/etcdserverpb.Cluster/MemberUpdate"
        package static let memberList = "/etcdserverpb.Cluster/MemberList"
        package static let memberPromote = "/etcdserverpb.Cluster/MemberPromote"
    }

    package enum Maintenance {
        package static let alarm = "/etcdserverpb.Maintenance/Alarm"
        package static let status = "/etcdserverpb.Maintenance/Status"
        package static let defragment = "/etcdserverpb.Maintenance/Defragment"
        package static let hash = "/etcdserverpb.Maintenance/Hash"
        package static let hashKV = "/etcdserverpb.Maintenance/HashKV"
        package static let snapshot = "/etcdserverpb.Maintenance/Snapshot"
        package static let moveLeader = "/etcdserverpb.Maintenance/MoveLeader"
        package static let downgrade = "/etcdserverpb.Maintenance/Downgrade"
    }

    package enum Auth {
        package static let enable = "/etcdserverpb.Auth/AuthEnable"
        package static let disable = "/etcdserverpb.Auth/AuthDisable"
        package static let status = "/etcdserverpb.Auth/AuthStatus"
        package static let authenticate = "/etcdserverpb.Auth/Authenticate"
        package static let userAdd = "/etcdserverpb.Auth/UserAdd"
        package static let userGet = "/etcdserverpb.Auth/UserGet"
        package static let userList = "/etcdserverpb.Auth/UserList"
        package static let userDelete = "/etcdserverpb.Auth/UserDelete"
        package static let userChangePassword = "/etcdserverpb.Auth/UserChangePassword"
        package static let userGrantRole = "/etcdserverpb.Auth/UserGrantRole"
        package static let userRevokeRole = "/etcdserverpb.Auth/UserRevokeRole"
        package static let roleAdd = "/etcdserverpb.Auth/RoleAdd"
        package static let roleGet = "/etcdserverpb.Auth/RoleGet"
        package static let roleList = "/etcdserverpb.Auth/RoleList"
        package static let roleDelete = "/etcdserverpb.Auth/RoleDelete"
        package static let roleGrantPermission = "/etcdserverpb.Auth/RoleGrantPermission"
        package static let roleRevokePermission = "/etcdserverpb.Auth/RoleRevokePermission"
    }

    package enum Access {
        package static let getPolicy = "/spine.v1.Access/GetPolicy"
        package static let getOwnPolicy = "/spine.v1.Access/GetOwnPolicy"
        package static let lockUser = "/spine.v1.Access/LockUser"
        package static let unlockUser = "/spine.v1.Access/UnlockUser"
        package static let setLimits = "/spine.v1.Access/SetLimits"
        package static let getSigners = "/spine.v1.Access/GetSigners"
        package static let rotateSigners = "/spine.v1.Access/RotateSigners"
        package static let setAuditing = "/spine.v1.Access/SetAuditing"
        package static let setTwoPersonRule = "/spine.v1.Access/SetTwoPersonRule"
        package static let setRecordPolicy = "/spine.v1.Access/SetRecordPolicy"
        package static let setApprover = "/spine.v1.Access/SetApprover"
        package static let submitApproval = "/spine.v1.Access/SubmitApproval"
        package static let restorePolicy = "/spine.v1.Access/RestorePolicy"
        package static let readAudit = "/spine.v1.Access/ReadAudit"
        package static let findPatients = "/spine.v1.Access/FindPatients"
    }

    package enum AuditReplica {
        package static let append = "/spine.v1.AuditReplica/Append"
        package static let read = "/spine.v1.AuditReplica/Read"
        package static let findPatients = "/spine.v1.AuditReplica/FindPatients"
    }

    package enum Lock {
        package static let lock = "/v3lockpb.Lock/Lock"
        package static let unlock = "/v3lockpb.Lock/Unlock"
    }

    package enum Election {
        package static let campaign = "/v3electionpb.Election/Campaign"
        package static let proclaim = "/v3electionpb.Election/Proclaim"
        package static let leader = "/v3electionpb.Election/Leader"
        package static let observe = "/v3electionpb.Election/Observe"
        package static let resign = "/v3electionpb.Election/Resign"
    }

    package enum Records {
        package static let get = "/spine.v1.Records/Get"
        package static let query = "/spine.v1.Records/Query"
        package static let history = "/spine.v1.Records/History"
        package static let feed = "/spine.v1.Records/Feed"
        package static let write = "/spine.v1.Records/Write"
        package static let openSession = "/spine.v1.Records/OpenSession"
        package static let keepSession = "/spine.v1.Records/KeepSession"
        package static let closeSession = "/spine.v1.Records/CloseSession"
        package static let pipeline = "/spine.v1.Records/Pipeline"
        package static let retention = "/spine.v1.Records/Retention"
        package static let setRetention = "/spine.v1.Records/SetRetention"
        package static let hold = "/spine.v1.Records/Hold"
        package static let releaseHold = "/spine.v1.Records/ReleaseHold"
        package static let openSnapshot = "/spine.v1.Records/OpenSnapshot"
        package static let readSnapshot = "/spine.v1.Records/ReadSnapshot"
        package static let closeSnapshot = "/spine.v1.Records/CloseSnapshot"
    }

    package enum Zones {
        package static let get = "/spine.v1.Zones/Get"
        package static let require = "/spine.v1.Zones/Require"
        package static let prefer = "/spine.v1.Zones/Prefer"
        package static let override = "/spine.v1.Zones/Override"
    }

    package enum Settings {
        package static let get = "/spine.v1.Settings/Get"
        package static let set = "/spine.v1.Settings/Set"
        package static let restore = "/spine.v1.Settings/Restore"
        package static let getLoadRules = "/spine.v1.Settings/GetLoadRules"
    }

    package enum Upgrade {
        package static let status = "/spine.v1.Upgrade/Status"
        package static let hold = "/spine.v1.Upgrade/Hold"
        package static let finalize = "/spine.v1.Upgrade/Finalize"
    }

    package enum Members {
        package static let get = "/spine.v1.Members/Get"
        package static let change = "/spine.v1.Members/Change"
        package static let getFHIRPorts = "/spine.v1.Members/GetFHIRPorts"
    }

    /// On the peer port only.
    package enum FHIRForwarding {
        package static let exchange = "/spine.v1.FHIRForwarding/Exchange"
        package static let partition = "/spine.v1.FHIRForwarding/Partition"
    }

    /// On the peer port only.
    package enum Archive {
        package static let position = "/spine.v1.Archive/Position"
        package static let hold = "/spine.v1.Archive/Hold"
        package static let point = "/spine.v1.Archive/Point"
        package static let upload = "/spine.v1.Archive/Upload"
        package static let wake = "/spine.v1.Archive/Wake"
        package static let stage = "/spine.v1.Archive/Stage"
        package static let documents = "/spine.v1.Archive/Documents"
    }

    package enum Keyspaces {
        package static let list = "/spine.v1.Keyspaces/List"
        package static let create = "/spine.v1.Keyspaces/Create"
        package static let delete = "/spine.v1.Keyspaces/Delete"
        package static let createSplit = "/spine.v1.Keyspaces/CreateSplit"
        package static let setReplicas = "/spine.v1.Keyspaces/SetReplicas"
        package static let shards = "/spine.v1.Keyspaces/Shards"
        package static let reshard = "/spine.v1.Keyspaces/Reshard"
        package static let listDoubts = "/spine.v1.Keyspaces/ListDoubts"
        package static let settleDoubt = "/spine.v1.Keyspaces/SettleDoubt"
    }

    package enum Capacity {
        package static let get = "/spine.v1.Capacity/Get"
    }

    /// On the peer port only.
    package enum Balancing {
        package static let measure = "/spine.v1.Balancing/Measure"
        package static let transferLeader = "/spine.v1.Balancing/TransferLeader"
        package static let traffic = "/spine.v1.Balancing/Traffic"
    }

    package enum Transfer {
        package static let read = "/spine.v1.Transfer/Read"
        package static let copy = "/spine.v1.Transfer/Copy"
        package static let fence = "/spine.v1.Transfer/Fence"
        package static let control = "/spine.v1.Transfer/Control"
    }

    /// The same method without access control, on the peer port only.
    package static func trusted(_ path: String) -> String { "/peer." + path.dropFirst() }

    package enum Clocks {
        package static let get = "/spine.v1.Clocks/Get"
    }

    package enum Backup {
        package static let enable = "/spine.v1.Backup/Enable"
        package static let disable = "/spine.v1.Backup/Disable"
        package static let status = "/spine.v1.Backup/Status"
        package static let takePoint = "/spine.v1.Backup/TakePoint"
        package static let sign = "/spine.v1.Backup/Sign"
        package static let release = "/spine.v1.Backup/Release"
        package static let checkDocuments = "/spine.v1.Backup/CheckDocuments"
        package static let getDocumentReport = "/spine.v1.Backup/GetDocumentReport"
        package static let adoptDocuments = "/spine.v1.Backup/AdoptDocuments"
    }

    package enum Reconcile {
        package static let revert = "/spine.v1.Reconcile/Revert"
        package static let listHolds = "/spine.v1.Reconcile/ListHolds"
        package static let placeHolds = "/spine.v1.Reconcile/PlaceHolds"
        package static let clearHolds = "/spine.v1.Reconcile/ClearHolds"
        package static let replay = "/spine.v1.Reconcile/Replay"
    }

    package enum Recovery {
        package static let createSnapshot = "/spine.v1.Recovery/CreateSnapshot"
        package static let beginRestore = "/spine.v1.Recovery/BeginRestore"
        package static let ingestRestoreRows = "/spine.v1.Recovery/IngestRestoreRows"
        package static let finishRestore = "/spine.v1.Recovery/FinishRestore"
        package static let activateRestore = "/spine.v1.Recovery/ActivateRestore"
        package static let abortRestore = "/spine.v1.Recovery/AbortRestore"
        package static let status = "/spine.v1.Recovery/Status"
        package static let followRestore = "/spine.v1.Recovery/FollowRestore"
        package static let shapeStandby = "/spine.v1.Recovery/ShapeStandby"
        package static let stepDown = "/spine.v1.Recovery/StepDown"
    }
}
