extension ErrorCause {
    /// Decodes the cause of a received error. etcd, a watch's cancellation and release 0.5.0 send only a message, so
    /// their fixed texts are here, and must not follow a change in today's.
    package init?(received cause: String?, message: String) {
        if let cause, !cause.isEmpty {
            self.init(rawValue: cause)
        } else if let known = Self.ofEtcd[message] ?? Self.ofRelease5(message) {
            self = known
        } else {
            return nil
        }
    }

    private static let ofEtcd: [String: ErrorCause] = [
        "etcdserver: authentication failed, invalid user ID or password": .authenticationFailed,
        "etcdserver: authentication is not enabled": .authenticationOff,
        "etcdserver: corrupt cluster": .corrupt,
        "etcdserver: invalid auth token": .invalidToken,
        "etcdserver: lease already exists": .leaseExists,
        "etcdserver: mvcc: database space exceeded": .noSpace,
        "etcdserver: no leader": .noLeader,
        "etcdserver: permission denied": .permissionDenied,
        "etcdserver: request timed out": .timedOut,
        "etcdserver: too many requests": .overloaded,
        "etcdserver: unhealthy cluster": .unhealthyCluster,
        "etcdserver: user name is empty": .userMissing,
        "rpc error: code = PermissionDenied desc = etcdserver: permission denied":
            .permissionDenied,
    ]

    private static func ofRelease5(_ message: String) -> ErrorCause? {
        func starts(_ text: String) -> Bool { message.hasPrefix("spine: " + text) }
        guard starts("") else {
            // A member passes on the failure of its own connection to a shard.
            let isLost: Bool = ["the connection was lost", "the server does not answer"].contains(
                message)
            return isLost ? .connectionLost : nil
        }
        if starts("not applied: the keyspace is closed here") { return .closed }
        if starts("not applied: this member serves no replica") { return .noReplica }
        if starts("not applied:") {
            let limits: [String] = ["requests per second", "bytes in flight"]
            return limits.contains { message.hasSuffix("\($0) on this member") }
                ? .userLimit : .notApplied
        }
        if starts("this member's copy of the keyspace is damaged") { return .untrustedReplica }
        if starts("OutcomeUnknown:") { return .outcomeUnknown }
        if starts("the answer takes more than") { return .responseTooLarge }
        if starts("the snapshot has ended:") { return .snapshotEnded }
        if starts("this request needs a second person's approval") { return .approvalRequired }
        if starts("keyspace "), message.contains(" does not exist") { return .keyspaceNotFound }
        return message.contains("would need a total order across") ? .acrossShards : nil
    }
}
