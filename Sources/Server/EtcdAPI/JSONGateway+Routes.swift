import NIOCore
import SwiftProtobuf
import WireProtocol

// The paths of etcd's `rpc.proto` annotations, and those of `spine.v1.Records`, behind `/v3`.
extension JSONGateway {
    /// How a path becomes a gRPC call, and its messages JSON.
    struct Route: Sendable {
        /// The gRPC method's path.
        var call: String
        /// Answers are a stream of messages.
        var streams = false
        /// The connection that carries it.
        var lane = LocalClient.Lane.json
        /// It is a method of `spine.v1.Records`, and need not behave as etcd's gateway does.
        let isRecords: Bool
        /// The records in a response, if they can be very many.
        let records: NestedMessages?
        var request: @Sendable (ByteBuffer) throws -> ByteBuffer
        var response: @Sendable (ByteBuffer) throws -> ByteBuffer

        init<Request: Message, Response: Message>(
            _ call: String, _ request: Request.Type, _ response: Response.Type,
            streams: Bool = false, on lane: LocalClient.Lane = .json,
            records: NestedMessages? = nil
        ) {
            self.call = call
            self.streams = streams
            self.lane = lane
            self.records = records
            isRecords = call.hasPrefix("/spine.v1.Records/")
            self.request = { [isRecords] json in
                let text =
                    json.readableBytes == 0 ? Array("{}".utf8) : Array(json.readableBytesView)
                // A misspelt `conditions` must not make a write unconditional.
                let request: Request =
                    try isRecords ? Request(jsonUTF8Bytes: text) : Self.decoded(text)
                let bytes: [UInt8] = try request.serializedBytes()
                return ByteBuffer(bytes: bytes)
            }
            self.response = { message in
                var options = JSONEncodingOptions()
                options.preserveProtoFieldNames = true
                let response = try Response(serializedBytes: Array(message.readableBytesView))
                let text: [UInt8] = try response.jsonUTF8Bytes(options: options)
                return ByteBuffer(bytes: text)
            }
        }

        /// Unknown fields are passed over, as by grpc-gateway (`marshal_jsonpb.go`), and unknown names of an
        /// enumeration refused. The decoder has one switch for both, so beside an unknown field such a name
        /// is passed over, too.
        private static func decoded<Request: Message>(_ text: [UInt8]) throws -> Request {
            do {
                return try Request(jsonUTF8Bytes: text)
            } catch JSONDecodingError.unknownField(_) {
                var options = JSONDecodingOptions()
                options.ignoreUnknownFields = true
                return try Request(jsonUTF8Bytes: text, options: options)
            }
        }
    }

    static let routes: [String: Route] = {
        let leaseRevoke = Route(
            MethodPath.Lease.revoke, Etcdserverpb_LeaseRevokeRequest.self,
            Etcdserverpb_LeaseRevokeResponse.self)
        let leaseTimeToLive = Route(
            MethodPath.Lease.timeToLive, Etcdserverpb_LeaseTimeToLiveRequest.self,
            Etcdserverpb_LeaseTimeToLiveResponse.self)
        let leases = Route(
            MethodPath.Lease.leases, Etcdserverpb_LeaseLeasesRequest.self,
            Etcdserverpb_LeaseLeasesResponse.self)
        return [
            "/records/get": Route(
                MethodPath.Records.get, Spine_V1_GetRequest.self, Spine_V1_GetResponse.self),
            "/records/query": Route(
                MethodPath.Records.query, Spine_V1_QueryRequest.self, Spine_V1_QueryResponse.self),
            "/records/history": Route(
                MethodPath.Records.history, Spine_V1_HistoryRequest.self,
                Spine_V1_HistoryResponse.self),
            "/records/feed": Route(
                MethodPath.Records.feed, Spine_V1_FeedRequest.self, Spine_V1_FeedResponse.self,
                streams: true, on: .jsonStreams),
            "/records/write": Route(
                MethodPath.Records.write, Spine_V1_WriteRequest.self, Spine_V1_WriteResponse.self),
            "/records/pipeline": Route(
                MethodPath.Records.pipeline, Spine_V1_PipelineRequest.self,
                Spine_V1_PipelineResponse.self, streams: true, on: .jsonStreams),
            "/records/opensession": Route(
                MethodPath.Records.openSession, Spine_V1_OpenSessionRequest.self,
                Spine_V1_OpenSessionResponse.self),
            "/records/keepsession": Route(
                MethodPath.Records.keepSession, Spine_V1_KeepSessionRequest.self,
                Spine_V1_KeepSessionResponse.self),
            "/records/closesession": Route(
                MethodPath.Records.closeSession, Spine_V1_CloseSessionRequest.self,
                Spine_V1_CloseSessionResponse.self),
            "/records/retention": Route(
                MethodPath.Records.retention, Spine_V1_RetentionRequest.self,
                Spine_V1_RetentionResponse.self),
            "/records/setretention": Route(
                MethodPath.Records.setRetention, Spine_V1_SetRetentionRequest.self,
                Spine_V1_SetRetentionResponse.self),
            "/records/hold": Route(
                MethodPath.Records.hold, Spine_V1_HoldRequest.self, Spine_V1_HoldResponse.self),
            "/records/releasehold": Route(
                MethodPath.Records.releaseHold, Spine_V1_ReleaseHoldRequest.self,
                Spine_V1_ReleaseHoldResponse.self),
            "/records/opensnapshot": Route(
                MethodPath.Records.openSnapshot, Spine_V1_OpenSnapshotRequest.self,
                Spine_V1_OpenSnapshotResponse.self),
            "/records/readsnapshot": Route(
                MethodPath.Records.readSnapshot, Spine_V1_ReadSnapshotRequest.self,
                Spine_V1_ReadSnapshotResponse.self),
            "/records/closesnapshot": Route(
                MethodPath.Records.closeSnapshot, Spine_V1_CloseSnapshotRequest.self,
                Spine_V1_CloseSnapshotResponse.self),
            "/kv/range": Route(
                MethodPath.KV.range, Etcdserverpb_RangeRequest.self,
                Etcdserverpb_RangeResponse.self, records: .rangeResponse),
            "/kv/put": Route(
                MethodPath.KV.put, Etcdserverpb_PutRequest.self, Etcdserverpb_PutResponse.self),
            "/kv/deleterange": Route(
                MethodPath.KV.deleteRange, Etcdserverpb_DeleteRangeRequest.self,
                Etcdserverpb_DeleteRangeResponse.self, records: .deleteResponse),
            "/kv/txn": Route(
                MethodPath.KV.txn, Etcdserverpb_TxnRequest.self, Etcdserverpb_TxnResponse.self,
                records: .txnResponse),
            "/kv/compaction": Route(
                MethodPath.KV.compact, Etcdserverpb_CompactionRequest.self,
                Etcdserverpb_CompactionResponse.self),
            "/watch": Route(
                MethodPath.Watch.watch, Etcdserverpb_WatchRequest.self,
                Etcdserverpb_WatchResponse.self, streams: true, on: .jsonStreams,
                records: .watchResponse),
            "/lease/grant": Route(
                MethodPath.Lease.grant, Etcdserverpb_LeaseGrantRequest.self,
                Etcdserverpb_LeaseGrantResponse.self),
            // A stream of one answer, which no watch and no long answer may hold up: a lease would end.
            "/lease/keepalive": Route(
                MethodPath.Lease.keepAlive, Etcdserverpb_LeaseKeepAliveRequest.self,
                Etcdserverpb_LeaseKeepAliveResponse.self, streams: true, on: .steps),
            // Where they were before 3.3, too.
            "/lease/revoke": leaseRevoke, "/kv/lease/revoke": leaseRevoke,
            "/lease/timetolive": leaseTimeToLive, "/kv/lease/timetolive": leaseTimeToLive,
            "/lease/leases": leases, "/kv/lease/leases": leases,
            "/cluster/member/list": Route(
                MethodPath.Cluster.memberList, Etcdserverpb_MemberListRequest.self,
                Etcdserverpb_MemberListResponse.self),
            "/cluster/member/add": Route(
                MethodPath.Cluster.memberAdd, Etcdserverpb_MemberAddRequest.self,
                Etcdserverpb_MemberAddResponse.self),
            "/cluster/member/remove": Route(
                MethodPath.Cluster.memberRemove, Etcdserverpb_MemberRemoveRequest.self,
                Etcdserverpb_MemberRemoveResponse.self),
            "/cluster/member/update": Route(
                MethodPath.Cluster.memberUpdate, Etcdserverpb_MemberUpdateRequest.self,
                Etcdserverpb_MemberUpdateResponse.self),
            "/cluster/member/promote": Route(
                MethodPath.Cluster.memberPromote, Etcdserverpb_MemberPromoteRequest.self,
                Etcdserverpb_MemberPromoteResponse.self),
            "/lock/lock": Route(
                MethodPath.Lock.lock, V3lockpb_LockRequest.self, V3lockpb_LockResponse.self,
                on: .jsonStreams),
            "/lock/unlock": Route(
                MethodPath.Lock.unlock, V3lockpb_UnlockRequest.self, V3lockpb_UnlockResponse.self),
            "/election/campaign": Route(
                MethodPath.Election.campaign, V3electionpb_CampaignRequest.self,
                V3electionpb_CampaignResponse.self, on: .jsonStreams),
            "/election/proclaim": Route(
                MethodPath.Election.proclaim, V3electionpb_ProclaimRequest.self,
                V3electionpb_ProclaimResponse.self),
            "/election/leader": Route(
                MethodPath.Election.leader, V3electionpb_LeaderRequest.self,
                V3electionpb_LeaderResponse.self),
            "/election/observe": Route(
                MethodPath.Election.observe, V3electionpb_LeaderRequest.self,
                V3electionpb_LeaderResponse.self, streams: true, on: .jsonStreams),
            "/election/resign": Route(
                MethodPath.Election.resign, V3electionpb_ResignRequest.self,
                V3electionpb_ResignResponse.self),
            "/maintenance/status": Route(
                MethodPath.Maintenance.status, Etcdserverpb_StatusRequest.self,
                Etcdserverpb_StatusResponse.self),
            "/maintenance/alarm": Route(
                MethodPath.Maintenance.alarm, Etcdserverpb_AlarmRequest.self,
                Etcdserverpb_AlarmResponse.self),
            "/maintenance/defragment": Route(
                MethodPath.Maintenance.defragment, Etcdserverpb_DefragmentRequest.self,
                Etcdserverpb_DefragmentResponse.self),
            "/maintenance/snapshot": Route(
                MethodPath.Maintenance.snapshot, Etcdserverpb_SnapshotRequest.self,
                Etcdserverpb_SnapshotResponse.self, streams: true, on: .jsonStreams),
            "/maintenance/hash": Route(
                MethodPath.Maintenance.hashKV, Etcdserverpb_HashKVRequest.self,
                Etcdserverpb_HashKVResponse.self),
            "/maintenance/transfer-leadership": Route(
                MethodPath.Maintenance.moveLeader, Etcdserverpb_MoveLeaderRequest.self,
                Etcdserverpb_MoveLeaderResponse.self),
            "/auth/enable": Route(
                MethodPath.Auth.enable, Etcdserverpb_AuthEnableRequest.self,
                Etcdserverpb_AuthEnableResponse.self),
            "/auth/disable": Route(
                MethodPath.Auth.disable, Etcdserverpb_AuthDisableRequest.self,
                Etcdserverpb_AuthDisableResponse.self),
            "/auth/status": Route(
                MethodPath.Auth.status, Etcdserverpb_AuthStatusRequest.self,
                Etcdserverpb_AuthStatusResponse.self),
            "/auth/authenticate": Route(
                MethodPath.Auth.authenticate, Etcdserverpb_AuthenticateRequest.self,
                Etcdserverpb_AuthenticateResponse.self),
            "/auth/user/add": Route(
                MethodPath.Auth.userAdd, Etcdserverpb_AuthUserAddRequest.self,
                Etcdserverpb_AuthUserAddResponse.self),
            "/auth/user/get": Route(
                MethodPath.Auth.userGet, Etcdserverpb_AuthUserGetRequest.self,
                Etcdserverpb_AuthUserGetResponse.self),
            "/auth/user/list": Route(
                MethodPath.Auth.userList, Etcdserverpb_AuthUserListRequest.self,
                Etcdserverpb_AuthUserListResponse.self),
            "/auth/user/delete": Route(
                MethodPath.Auth.userDelete, Etcdserverpb_AuthUserDeleteRequest.self,
                Etcdserverpb_AuthUserDeleteResponse.self),
            "/auth/user/changepw": Route(
                MethodPath.Auth.userChangePassword, Etcdserverpb_AuthUserChangePasswordRequest.self,
                Etcdserverpb_AuthUserChangePasswordResponse.self),
            "/auth/user/grant": Route(
                MethodPath.Auth.userGrantRole, Etcdserverpb_AuthUserGrantRoleRequest.self,
                Etcdserverpb_AuthUserGrantRoleResponse.self),
            "/auth/user/revoke": Route(
                MethodPath.Auth.userRevokeRole, Etcdserverpb_AuthUserRevokeRoleRequest.self,
                Etcdserverpb_AuthUserRevokeRoleResponse.self),
            "/auth/role/add": Route(
                MethodPath.Auth.roleAdd, Etcdserverpb_AuthRoleAddRequest.self,
                Etcdserverpb_AuthRoleAddResponse.self),
            "/auth/role/get": Route(
                MethodPath.Auth.roleGet, Etcdserverpb_AuthRoleGetRequest.self,
                Etcdserverpb_AuthRoleGetResponse.self),
            "/auth/role/list": Route(
                MethodPath.Auth.roleList, Etcdserverpb_AuthRoleListRequest.self,
                Etcdserverpb_AuthRoleListResponse.self),
            "/auth/role/delete": Route(
                MethodPath.Auth.roleDelete, Etcdserverpb_AuthRoleDeleteRequest.self,
                Etcdserverpb_AuthRoleDeleteResponse.self),
            "/auth/role/grant": Route(
                MethodPath.Auth.roleGrantPermission,
                Etcdserverpb_AuthRoleGrantPermissionRequest.self,
                Etcdserverpb_AuthRoleGrantPermissionResponse.self),
            "/auth/role/revoke": Route(
                MethodPath.Auth.roleRevokePermission,
                Etcdserverpb_AuthRoleRevokePermissionRequest.self,
                Etcdserverpb_AuthRoleRevokePermissionResponse.self),
        ]
    }()
}
