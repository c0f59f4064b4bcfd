import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// A gRPC service on a `Store`.
package protocol StoreService: Sendable {
    var store: any Store { get }
    /// By path.
    var methods: [String: RPCMethod] { get }
}

extension StoreService {
    package var messageLimits: MessageLimits { .etcd(store.limits) }

    /// A unary method whose request is decoded before, and whose errors are answered, in one place.
    ///
    /// - Parameter limits: of the request; nil: `messageLimits`.
    package func unary<Request: SwiftProtobuf.Message>(
        _ type: Request.Type, limits: MessageLimits? = nil,
        _ handle: @escaping @Sendable (Request, ServiceCall) throws(EtcdError) -> Void
    ) -> RPCMethod {
        let limits = limits ?? messageLimits
        return .unary { message, context, reply in
            let call = ServiceCall(reply: reply, rpc: context)
            do throws(EtcdError) {
                let request: Request = try limits.decode(message)
                try checkLeader(context.metadata)
                try handle(request, call)
            } catch {
                call.fail(error)
            }
        }
    }

    /// Refuses a client that wants a leader while none is known here, as etcd's interceptors do.
    package func checkLeader(_ metadata: RPCMetadata) throws(EtcdError) {
        guard metadata.needsLeader else { return }
        let keyspace = try metadata.keyspace()
        if store.status(of: store.location(of: keyspace) == .here ? keyspace : .system)?.leader
            == nil
        {
            throw .noLeader
        }
    }
}

extension Store {
    package func header(revision: Revision, keyspace: KeyspaceID) -> Etcdserverpb_ResponseHeader {
        var header = Etcdserverpb_ResponseHeader()
        header.clusterID = cluster.rawValue
        header.memberID = member.rawValue
        header.revision = revision.rawValue
        header.raftTerm = status(of: keyspace)?.term.rawValue ?? 0
        return header
    }
}
