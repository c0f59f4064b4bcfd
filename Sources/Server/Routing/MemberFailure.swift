import Primitives
import RPC

/// Why an attempt at another member failed.
package struct MemberFailure: Sendable {
    package let cause: ErrorCause?
    let code: RPCStatusCode
    private let wasSent: Bool

    package init(_ error: RPCClientError) {
        cause = error.status.cause
        (code, wasSent) = (error.status.code, error.wasSent)
    }

    /// False only if the request certainly did not reach a replica. A paused member may still apply a request that it
    /// has not responded to.
    package var mayHaveHadEffect: Bool {
        wasSent && cause != .noReplica && cause != .untrustedReplica
    }
}
