/// Why a call failed, for programs. It travels beside gRPC's code and the message, which is for people. A cause that
/// this release does not know is passed on, and proves nothing.
package struct ErrorCause: RawRepresentable, Hashable, Sendable {
    /// Visible ASCII, as on the wire (docs/client/records.md).
    package let rawValue: String

    package init(rawValue: String) { self.rawValue = rawValue }

    // MARK: The request certainly had no effect, and may be sent again

    package static let notApplied = Self(rawValue: "not-applied")
    package static let noLeader = Self(rawValue: "no-leader")
    package static let overloaded = Self(rawValue: "overloaded")
    /// The shard is being replaced, or the keyspace is one end of a mirror.
    package static let closed = Self(rawValue: "closed")
    /// The member serves no replica of the keyspace.
    package static let noReplica = Self(rawValue: "no-replica")
    /// The member's replica is damaged, or differs from the others.
    package static let untrustedReplica = Self(rawValue: "untrusted-replica")
    /// The user is at a limit of requests per second, or of bytes in flight.
    package static let userLimit = Self(rawValue: "user-limit")

    /// Whether the same member may soon take the request.
    package var isPassing: Bool { [.noLeader, .overloaded, .closed].contains(self) }

    package var isCertainlyNotDone: Bool {
        isPassing || [.notApplied, .noReplica, .untrustedReplica, .userLimit].contains(self)
    }

    // MARK: The request may have been applied

    package static let timedOut = Self(rawValue: "timed-out")
    /// The session can no longer tell, but the request will not be applied from now on.
    package static let outcomeUnknown = Self(rawValue: "outcome-unknown")
    /// The call ended with its connection, and not with a status from the server.
    package static let connectionLost = Self(rawValue: "connection-lost")

    // MARK: Refusals

    package static let acrossShards = Self(rawValue: "across-shards")
    /// The two-person rule applies.
    package static let approvalRequired = Self(rawValue: "approval-required")
    package static let authenticationFailed = Self(rawValue: "authentication-failed")
    package static let authenticationOff = Self(rawValue: "authentication-off")
    package static let corrupt = Self(rawValue: "corrupt")
    package static let invalidToken = Self(rawValue: "invalid-token")
    package static let keyspaceNotFound = Self(rawValue: "keyspace-not-found")
    package static let leaseExists = Self(rawValue: "lease-exists")
    /// A plain-text connection was closed as a TLS port closes it.
    package static let mayRequireTLS = Self(rawValue: "may-require-tls")
    package static let noSpace = Self(rawValue: "no-space")
    package static let permissionDenied = Self(rawValue: "permission-denied")
    package static let responseTooLarge = Self(rawValue: "response-too-large")
    package static let snapshotEnded = Self(rawValue: "snapshot-ended")
    /// A change of members would leave no healthy majority.
    package static let unhealthyCluster = Self(rawValue: "unhealthy-cluster")
    /// The cluster needs a user, and the request had none.
    package static let userMissing = Self(rawValue: "user-missing")

}
