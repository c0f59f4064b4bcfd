import Consensus
import NIOCore
import Primitives
import RPC
import RecordModel
import RecordStore
import SwiftProtobuf
import WireProtocol

/// etcd's services as this node serves them (docs/divergence.md). What the services share is here;
/// each service is a file of its own.
package struct EtcdService: Sendable {
    /// What `/version` and Status say: the etcd whose messages are served. Clients decide by it what they may
    /// ask: Kubernetes wants progress of watches from servers alone that tell it right.
    package static let version = "3.6.0"

    let node: Node
    /// Keys in the ranges of a transaction that writes: every member goes through them as it applies it, and all
    /// writes wait.
    var keysReadByWritesMax = NodeLimits.keysReadByWrites

    package init(node: Node) { self.node = node }

    package var methods: [String: RPCMethod] {
        kvMethods.merging(clusterMethods) { first, _ in first }
            .merging(maintenanceMethods) { first, _ in first }
            .merging(watchMethods) { first, _ in first }
            .merging(leaseMethods) { first, _ in first }
            .merging(authMethods) { first, _ in first }
    }

    var messageLimits: MessageLimits { .etcd(node.configuration) }

    /// A unary method whose request is decoded before, and whose errors are answered, in one place.
    ///
    /// - Parameter limits: of the request; nil: `messageLimits`.
    func unary<Request: SwiftProtobuf.Message>(
        _ type: Request.Type, limits: MessageLimits? = nil,
        _ handle: @escaping @Sendable (Request, Call) throws(EtcdError) -> Void
    ) -> RPCMethod {
        let limits = limits ?? messageLimits
        return .unary { message, context, reply in
            let call = Call(reply: reply, metadata: context.metadata, peer: context.peer)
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
    func checkLeader(_ metadata: RPCMetadata) throws(EtcdError) {
        guard metadata.needsLeader else { return }
        if node.status(of: try metadata.keyspace())?.leader == nil { throw .noLeader }
    }

    func header(revision: Revision, keyspace: KeyspaceID = .default)
        -> Etcdserverpb_ResponseHeader
    {
        var header = Etcdserverpb_ResponseHeader()
        header.clusterID = node.cluster.rawValue
        header.memberID = node.id.rawValue
        header.revision = revision.rawValue
        header.raftTerm = node.status(of: keyspace)?.term.rawValue ?? 0
        return header
    }

    /// One call on its way to its answer.
    struct Call: Sendable {
        let reply: RPCReply
        let metadata: RPCMetadata
        /// The client's address, for logs.
        var peer: SocketAddress?

        /// The keyspace that the client chose, `default` unless it says otherwise.
        func keyspace() throws(EtcdError) -> KeyspaceID {
            try metadata.keyspace()
        }

        /// The same for a write: the system keyspace is the cluster's own.
        func writableKeyspace() throws(EtcdError) -> KeyspaceID {
            let keyspace = try keyspace()
            try keyspace.checkWritable()
            return keyspace
        }

        func succeed(_ message: some SwiftProtobuf.Message) {
            do {
                let bytes: [UInt8] = try message.serializedBytes()
                reply.succeed(ByteBuffer(bytes: bytes))
            } catch {
                reply.fail(RPCStatus(.internalError, "spine: the answer cannot be encoded"))
            }
        }

        func fail(_ error: EtcdError) { reply.fail(RPCStatus(error)) }

        func fail(_ error: NodeError) { fail(EtcdError(error)) }
    }
}

extension KeyspaceID {
    func checkWritable() throws(EtcdError) {
        if self == .system {
            throw .precondition("keyspace system is written by the cluster itself only")
        }
    }
}

extension RPCStatus {
    init(_ error: EtcdError) {
        guard let code = RPCStatusCode(rawValue: error.code) else {
            preconditionFailure("gRPC has no code \(error.code)")
        }
        self.init(code, error.message)
    }
}

extension EtcdError {
    init(_ error: NodeError) {
        switch error {
        case .noLeader: self = .noLeader
        case .overloaded: self = .tooManyRequests
        case .tooLarge: self = .requestTooLarge
        case .stopping: self = .stopped
        case .outcomeUnknown, .readTimedOut: self = .timedOut
        case .zonesMissing(let needed): self = .zonesMissing(needed: needed)
        case .storage(let what): self = .storage(what)
        case .untrusted: self = .untrusted
        case .refused(let refusal): self = EtcdError(refusal)
        }
    }
}
