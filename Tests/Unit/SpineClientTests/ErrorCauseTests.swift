import Primitives
import RecordModel
import Testing
import WireProtocol

@Suite struct ErrorCauseTests {
    /// The texts are those of 0.5.0, so they must not follow a change in today's.
    @Test func anErrorWithoutACauseIsDecodedFromItsText() {
        let cases: [(String, ErrorCause?)] = [
            ("etcdserver: permission denied", .permissionDenied),
            (
                "etcdserver: authentication failed, invalid user ID or password",
                .authenticationFailed
            ),
            ("etcdserver: user name is empty", .userMissing),
            ("etcdserver: unhealthy cluster", .unhealthyCluster),
            ("spine: keyspace a does not exist; see spinectl keyspace list", .keyspaceNotFound),
            (
                "spine: this request needs a second person's approval. An approver runs: spinectl approval sign --signing-key FILE AQ-_",
                .approvalRequired
            ),
            (
                "spine: not applied: ann is at its limit of 5 requests per second on this member",
                .userLimit
            ),
            ("spine: not applied: ann is at its limit of 5 watches on this member", .notApplied),
            ("etcdserver: root user does not exist", nil),
            ("spine: the key 'spine: not applied:' is too long", nil),
            ("", nil),
        ]
        for (message, cause) in cases {
            #expect(ErrorCause(received: nil, message: message) == cause, "\(message)")
        }
    }

    /// A member of 0.5.0 that forwards a call drops the cause.
    @Test func todaysErrorsKeepTheirCauseThroughSuchAMember() {
        let errors: [EtcdError] = [
            .leaseExists, .authNotEnabled, .tooManyRequests, .noSpace, .corrupt, .noLeader,
            .timedOut, .takesNoMore, .untrusted, .closed, .locked, .acrossShards("a hold"),
            .unknownKeyspace("a"), .answerTooLarge(limit: 1), .outcomeUnknown("why"),
            .changedOnItsWay(write: 0), .tooMuchNested,
            EtcdError(.sessionFull(answers: 1, bytes: 1)), .userEmpty, .permissionDenied,
            .authFailed, .invalidAuthToken, .snapshotReleased, .tooManySnapshots,
        ]
        for error in errors {
            #expect(error.cause != nil, "\(error)")
            #expect(ErrorCause(received: nil, message: error.message) == error.cause, "\(error)")
        }
    }

    @Test func aCauseCountsForMoreThanTheText() {
        #expect(ErrorCause(received: "no-space", message: "etcdserver: no leader") == .noSpace)
        let later = ErrorCause(received: "of-a-later-release", message: "spine: not applied: x")
        #expect(later?.rawValue == "of-a-later-release" && later?.isCertainlyNotDone == false)
    }
}
