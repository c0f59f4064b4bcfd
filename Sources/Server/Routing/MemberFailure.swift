import RPC
import WireProtocol

/// Why an attempt at another member failed. Routing reads the text of a status here and nowhere else.
package struct MemberFailure: Sendable {
    package enum Cause: Sendable {
        /// The member serves no replica of the keyspace.
        case noReplica
        /// The member's replica is damaged, or differs from the others.
        case untrustedReplica
        /// The shard is being replaced, or the keyspace is one end of a mirror.
        case closed
        case noLeader
        case noSpace
        case overloaded
        case leaseExists
        /// The call ended with its connection.
        case connectionLost
        case other

        /// Several causes share a gRPC code, and members of every release send only these texts to tell them apart.
        init(_ status: RPCStatus) {
            switch status.message {
            case KeyspaceRouter.notHere.message: self = .noReplica
            case EtcdError.untrusted.message: self = .untrustedReplica
            case EtcdError.closed.message: self = .closed
            case EtcdError.noLeader.message: self = .noLeader
            case EtcdError.noSpace.message: self = .noSpace
            case EtcdError.tooManyRequests.message: self = .overloaded
            case EtcdError.leaseExists.message: self = .leaseExists
            default: self = .other
            }
        }
    }

    package let cause: Cause
    let code: RPCStatusCode
    private let wasSent: Bool

    package init(_ error: RPCClientError) {
        cause = error.isConnectionLost ? .connectionLost : Cause(error.status)
        (code, wasSent) = (error.status.code, error.wasSent)
    }

    /// False only if the request certainly did not reach a replica. A paused member may still apply a request that it
    /// has not responded to.
    package var mayHaveHadEffect: Bool {
        wasSent && cause != .noReplica && cause != .untrustedReplica
    }
}
