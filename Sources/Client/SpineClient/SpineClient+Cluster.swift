import RPC
import WireProtocol

extension SpineClient {
    /// How every endpoint stands, each asked itself; the failure where one did not answer.
    public func status() async -> [(endpoint: String, status: Result<NodeStatus, SpineError>)] {
        var all: [(endpoint: String, status: Result<NodeStatus, SpineError>)] = []
        for (index, endpoint) in endpoints.enumerated() {
            do throws(SpineError) {
                let response = try await call(
                    endpoint: index, MethodPath.Maintenance.status, Etcdserverpb_StatusRequest(),
                    Etcdserverpb_StatusResponse.self)
                let status = NodeStatus(
                    endpoint: endpoint.description, memberID: response.header.memberID,
                    clusterID: response.header.clusterID, version: response.version,
                    databaseBytes: response.dbSize, leader: response.leader,
                    raftTerm: response.raftTerm, raftIndex: response.raftIndex,
                    raftAppliedIndex: response.raftAppliedIndex,
                    revision: response.header.revision)
                all.append((endpoint.description, .success(status)))
            } catch {
                all.append((endpoint.description, .failure(error)))
            }
        }
        return all
    }

    public func members() async throws(SpineError) -> [Member] {
        var request = Etcdserverpb_MemberListRequest()
        request.linearizable = true
        let response = try await call(
            MethodPath.Cluster.memberList, request, Etcdserverpb_MemberListResponse.self,
            repetition: .harmless)
        return response.members.map(Member.init)
    }

    /// The members as the group of a keyspace has them now, as the node that answers knows it: groups
    /// follow a change of membership one after the other. A plain etcd answers as to `members`.
    public func members(seatedIn keyspace: String) async throws(SpineError) -> [Member] {
        let response = try await call(
            MethodPath.Cluster.memberList, Etcdserverpb_MemberListRequest(),
            Etcdserverpb_MemberListResponse.self, repetition: .harmless,
            metadata: ["spine-keyspace": keyspace])
        return response.members.map(Member.init)
    }

    /// Adds a member, which is then to be started with `--initial-cluster-state existing`.
    ///
    /// - Parameter asLearner: it gets no vote before `promoteMember`; otherwise it gets one by itself
    ///   once it has caught up.
    /// - Returns: the new member, and all that there are now.
    public func addMember(
        peerURLs: [String], asLearner: Bool = false
    ) async throws(SpineError) -> (added: Member, members: [Member]) {
        var request = Etcdserverpb_MemberAddRequest()
        request.peerUrls = peerURLs
        request.isLearner = asLearner
        let response = try await call(
            MethodPath.Cluster.memberAdd, request, Etcdserverpb_MemberAddResponse.self,
            repetition: .harmful)
        return (Member(response.member), response.members.map(Member.init))
    }

    /// Returns once no group relies on the member any more.
    public func removeMember(_ id: UInt64) async throws(SpineError) -> [Member] {
        var request = Etcdserverpb_MemberRemoveRequest()
        request.id = id
        let response = try await call(
            MethodPath.Cluster.memberRemove, request, Etcdserverpb_MemberRemoveResponse.self,
            repetition: .harmful)
        return response.members.map(Member.init)
    }

    /// Says where the other members find this one.
    public func updateMember(
        _ id: UInt64, peerURLs: [String]
    ) async throws(SpineError) -> [Member] {
        var request = Etcdserverpb_MemberUpdateRequest()
        request.id = id
        request.peerUrls = peerURLs
        let response = try await call(
            MethodPath.Cluster.memberUpdate, request, Etcdserverpb_MemberUpdateResponse.self,
            repetition: .harmful)
        return response.members.map(Member.init)
    }

    /// Gives a learner that has caught up its vote. Returns once it has one in every group.
    public func promoteMember(_ id: UInt64) async throws(SpineError) -> [Member] {
        var request = Etcdserverpb_MemberPromoteRequest()
        request.id = id
        let response = try await call(
            MethodPath.Cluster.memberPromote, request, Etcdserverpb_MemberPromoteResponse.self,
            repetition: .harmful)
        return response.members.map(Member.init)
    }
}

extension Member {
    init(_ wire: Etcdserverpb_Member) {
        self.init(
            id: wire.id, name: wire.name, peerURLs: wire.peerUrls, clientURLs: wire.clientUrls,
            isLearner: wire.isLearner)
    }
}
