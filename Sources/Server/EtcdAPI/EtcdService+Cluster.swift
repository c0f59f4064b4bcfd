import Consensus
import MultiRaft
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `etcdserverpb.Cluster`: who belongs to the cluster, and how that changes (docs/operations/membership.md).
extension EtcdService {
    var clusterMethods: [String: RPCMethod] {
        [
            MethodPath.Cluster.memberList: unary(Etcdserverpb_MemberListRequest.self, memberList),
            MethodPath.Cluster.memberAdd: unary(Etcdserverpb_MemberAddRequest.self, memberAdd),
            MethodPath.Cluster.memberRemove: unary(Etcdserverpb_MemberRemoveRequest.self) {
                change(.remove(NodeID($0.id)), $1) {
                    var response = Etcdserverpb_MemberRemoveResponse()
                    (response.header, response.members) = ($0, $1)
                    return response
                }
            },
            MethodPath.Cluster.memberUpdate: unary(
                Etcdserverpb_MemberUpdateRequest.self, memberUpdate),
            MethodPath.Cluster.memberPromote: unary(Etcdserverpb_MemberPromoteRequest.self) {
                change(.promote(NodeID($0.id)), $1) {
                    var response = Etcdserverpb_MemberPromoteResponse()
                    (response.header, response.members) = ($0, $1)
                    return response
                }
            },
        ]
    }

    /// Of whoever is to belong to the cluster; where the client names a keyspace, of those that its group
    /// has now, as this node knows it.
    private func memberList(
        _ wire: Etcdserverpb_MemberListRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let isOfGroup = call.metadata.value(for: "spine-keyspace") != nil
        let context = call.context(isOfGroup ? try call.keyspace() : .system)
        Task {
            let answer = await store.members(
                linearizable: wire.linearizable, ofKeyspace: isOfGroup, context)
            guard let members = call.valueOrFail(answer) else { return }
            var response = Etcdserverpb_MemberListResponse()
            // etcd's member list says nothing of the store's revision.
            response.header = header(revision: .none)
            response.members = members.map(Etcdserverpb_Member.init)
            call.succeed(response)
        }
    }

    private func memberAdd(
        _ wire: Etcdserverpb_MemberAddRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let id = NodeID(.random(in: 1 ... .max))
        let addresses = try store.normalized(peerURLs: wire.peerUrls)
        change(.add(id, addresses: addresses, asLearner: wire.isLearner), call) {
            var response = Etcdserverpb_MemberAddResponse()
            (response.header, response.members) = ($0, $1)
            response.member = $1.first { $0.id == id.rawValue } ?? Etcdserverpb_Member()
            return response
        }
    }

    private func memberUpdate(
        _ wire: Etcdserverpb_MemberUpdateRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        change(
            .update(NodeID(wire.id), addresses: try store.normalized(peerURLs: wire.peerUrls)), call
        ) {
            var response = Etcdserverpb_MemberUpdateResponse()
            (response.header, response.members) = ($0, $1)
            return response
        }
    }

    /// - Parameter answer: of the header and the members that there are now.
    private func change(
        _ request: MembershipRequest, _ call: ServiceCall,
        _ answer:
            @escaping @Sendable (
                Etcdserverpb_ResponseHeader, [Etcdserverpb_Member]
            ) -> some SwiftProtobuf.Message
    ) {
        Task {
            switch await store.change(request, call.context(.system)) {
            case .failure(.refused(let refusal)): return call.fail(EtcdError(refusal))
            case .failure(.node(let error)): return call.fail(error)
            case .success: break
            }
            // From this node's own state, which holds the change: it may be the one that has left.
            switch await store.members(
                linearizable: false, ofKeyspace: false, call.context(.system))
            {
            case .failure(let error): call.fail(error)
            case .success(let members):
                call.succeed(
                    answer(header(revision: .none), members.map(Etcdserverpb_Member.init)))
            }
        }
    }
}

extension Etcdserverpb_Member {
    fileprivate init(_ member: MemberRecord) {
        self.init()
        id = member.id.rawValue
        name = member.name
        peerUrls = member.peerURLs
        clientUrls = member.clientURLs
        isLearner = member.isLearner
    }
}
