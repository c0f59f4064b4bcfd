import SpineClient
import Testing

/// The texts are those of released servers, so they must not follow a change in today's.
@Suite struct ErrorCauseTests {
    @Test func theTextsOfReleasedServersHaveTypedCauses() {
        let cases: [(String, SpineError.Cause?)] = [
            ("etcdserver: permission denied", .permissionDenied),
            (
                "etcdserver: authentication failed, invalid user ID or password",
                .authenticationFailed
            ),
            ("etcdserver: user name is empty", .userMissing),
            ("etcdserver: unhealthy cluster", .unhealthyCluster),
            ("spine: keyspace a does not exist; see spinectl keyspace list", .keyspaceNotFound),
            ("spine: a revert needs cluster level 4; see spinectl", .needsClusterLevel(4)),
            (
                "An approver runs: spinectl approval sign --signing-key FILE AQ-_",
                .approvalRequired(request: "AQ-_")
            ),
            ("etcdserver: root user does not exist", nil),
        ]
        for (message, cause) in cases {
            #expect(SpineError(code: .refused, message: message).cause == cause, "\(message)")
        }
    }
}
