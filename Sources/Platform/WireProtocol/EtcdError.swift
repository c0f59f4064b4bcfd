import Primitives
import RecordModel

/// The error strings and gRPC codes of etcd's `rpctypes`: clients match on them. The code is
/// gRPC's number.
package struct EtcdError: Error, Hashable, Sendable {
    package var code: Int
    package var message: String
    /// Explains a message that clients compare exactly, and that can therefore say no more.
    package var detail: String?
    package var cause: ErrorCause?

    package init(_ code: Int, _ message: String, cause: ErrorCause? = nil) {
        self.code = code
        self.message = message
        self.cause = cause
    }

    private static let invalidArgument = 3
    private static let notFound = 5
    private static let resourceExhausted = 8
    private static let failedPrecondition = 9
    private static let aborted = 10
    private static let outOfRange = 11
    private static let internalError = 13
    private static let unavailable = 14
    private static let dataLoss = 15

    package static let emptyKey = EtcdError(invalidArgument, "etcdserver: key is not provided")
    package static let keyNotFound = EtcdError(invalidArgument, "etcdserver: key not found")
    package static let valueProvided = EtcdError(invalidArgument, "etcdserver: value is provided")
    package static let leaseProvided = EtcdError(invalidArgument, "etcdserver: lease is provided")
    package static let tooManyOperations = EtcdError(
        invalidArgument, "etcdserver: too many operations in txn request")
    package static let duplicateKey = EtcdError(
        invalidArgument, "etcdserver: duplicate key given in txn request")
    package static let invalidSortOption = EtcdError(
        invalidArgument, "etcdserver: invalid sort option")
    package static let requestTooLarge = EtcdError(
        invalidArgument, "etcdserver: request is too large")
    package static let compacted = EtcdError(
        outOfRange, "etcdserver: mvcc: required revision has been compacted")
    package static let futureRevision = EtcdError(
        outOfRange, "etcdserver: mvcc: required revision is a future revision")
    package static let leaseNotFound = EtcdError(
        notFound, "etcdserver: requested lease not found")
    package static let leaseExists = EtcdError(
        failedPrecondition, "etcdserver: lease already exists", cause: .leaseExists)
    package static let leaseTTLTooLarge = EtcdError(
        outOfRange, "etcdserver: too large lease TTL")
    package static let authNotEnabled = EtcdError(
        failedPrecondition, "etcdserver: authentication is not enabled", cause: .authenticationOff)
    package static let notLeader = EtcdError(failedPrecondition, "etcdserver: not leader")
    package static let badTransferee = EtcdError(
        failedPrecondition, "etcdserver: bad leader transferee")
    package static let tooManyRequests = EtcdError(
        resourceExhausted, "etcdserver: too many requests", cause: .overloaded)
    package static let noSpace = EtcdError(
        resourceExhausted, "etcdserver: mvcc: database space exceeded", cause: .noSpace)
    package static let corrupt = EtcdError(dataLoss, "etcdserver: corrupt cluster", cause: .corrupt)
    package static let noLeader = EtcdError(unavailable, "etcdserver: no leader", cause: .noLeader)
    /// The outcome of a write is not known: it may be applied yet.
    package static let timedOut = EtcdError(
        unavailable, "etcdserver: request timed out", cause: .timedOut)
    package static let stopped = EtcdError(unavailable, "etcdserver: server stopped")
    /// Ends a stream of operations: those that were taken have been answered, and the others are as if they had
    /// never been sent.
    package static let takesNoMore = notApplied(
        "this member is shutting down; retry at another member")

    /// Unavailable, so that clients ask another member.
    package static let untrusted = EtcdError(
        unavailable,
        "spine: this member's copy of the keyspace is damaged, or differs from the others', and is not "
            + "read: ask another member", cause: .untrustedReplica)

    /// Unavailable, so that a client with endpoints in both clusters tries the other.
    package static let closed = notApplied(
        "the keyspace is closed here, for a switchover or as the source or the target of a mirror; see spinectl mirror status",
        cause: .closed)

    package static let locked = notApplied(
        "a transaction across shards or partitions has locked these records; try again, and run spinectl doctor if this lasts"
    )

    /// - Parameter what: the subject of the sentence.
    package static func acrossShards(_ what: String) -> EtcdError {
        EtcdError(
            failedPrecondition,
            "spine: \(what) would need a total order across the keyspace's shards",
            cause: .acrossShards)
    }

    /// `keyspace` metadata that names none.
    package static func unknownKeyspace(_ name: String) -> EtcdError {
        let advice =
            KeyspaceID(nameOrShard: name)?.isShard == true
            ? "name a shard's keyspace instead" : "see spinectl keyspace list"
        return EtcdError(
            invalidArgument, "spine: keyspace \(name) does not exist; \(advice)",
            cause: .keyspaceNotFound)
    }

    /// Bytes that are not the request's message: what grpc-go answers, up to the second colon.
    package static func undecodable(_ what: String) -> EtcdError {
        EtcdError(internalError, "grpc: error unmarshalling request: \(what)")
    }

    /// The same for one of a stream's messages.
    package static func undecodableInStream(_ what: String) -> EtcdError {
        EtcdError(internalError, "grpc: failed to unmarshal the received message \(what)")
    }

    package static func malformed(_ what: String) -> EtcdError {
        EtcdError(invalidArgument, "spine: \(what)")
    }

    package static func precondition(_ what: String) -> EtcdError {
        EtcdError(failedPrecondition, "spine: \(what)")
    }

    package static func outOfReach(_ what: String) -> EtcdError {
        EtcdError(outOfRange, "spine: \(what)")
    }

    package static func storage(_ what: String) -> EtcdError {
        EtcdError(dataLoss, "spine: this node's storage failed: \(what)")
    }

    /// etcd has no limit of its own here: gRPC's on the size of a message has this code.
    package static func answerTooLarge(limit: Int) -> EtcdError {
        EtcdError(
            resourceExhausted,
            "spine: the answer takes more than \(limit) bytes; set a limit and read in pages",
            cause: .responseTooLarge)
    }

    /// As etcd answers a request that it will not put into its log.
    package static func changeTooLarge(limit: Int) -> EtcdError {
        EtcdError(
            invalidArgument,
            "etcdserver: request is too large: it would change more than \(limit) bytes at "
                + "once; change smaller ranges")
    }

    /// The same, of what it would read.
    package static func rangesTooLarge(limit: Int) -> EtcdError {
        EtcdError(
            invalidArgument,
            "etcdserver: request is too large: a transaction that writes may read at most "
                + "\(limit) keys; read larger ranges in a separate request")
    }

    /// A session's token that was perhaps applied, and will not be from now on.
    package static func outcomeUnknown(_ why: String) -> EtcdError {
        EtcdError(
            aborted,
            "spine: OutcomeUnknown: \(why). The request may have been applied, but cannot be "
                + "applied later; read its keys before you retry", cause: .outcomeUnknown)
    }

    /// What a message begins with where the same request may be sent again: later, or to another member.
    package static let notAppliedText = "spine: not applied:"

    package static func notApplied(_ why: String, code: Int = 14, cause: ErrorCause = .notApplied)
        -> EtcdError
    {
        EtcdError(code, "\(notAppliedText) \(why)", cause: cause)
    }

    package static func changedOnItsWay(write place: Int) -> EtcdError {
        notApplied(
            "write \(place) does not match its checksum: it was corrupted in "
                + "transit, or the checksum is wrong. Send it again", code: dataLoss)
    }

    package static func sessionEnded(_ session: Int64) -> EtcdError {
        EtcdError(notFound, "spine: session \(session) has ended; open a new one")
    }

    /// Done in part, and to be finished by the cluster itself.
    package static func unfinished(_ what: String) -> EtcdError {
        EtcdError(unavailable, "spine: not yet applied in every keyspace: \(what)")
    }

    package static let tooMuchNested = notApplied(
        "the request has too many nested messages; split it into smaller requests",
        code: resourceExhausted)

    /// Ends a stream, of which it says nothing else.
    package static let streamMessageTooMuch = EtcdError(
        unavailable,
        "spine: the stream has ended: a message has too many operations or nested messages; "
            + "send smaller messages")

    package static func limit(_ what: String) -> EtcdError {
        EtcdError(resourceExhausted, "spine: \(what)")
    }

    package init(_ refusal: CommandRefusal) {
        switch refusal {
        case .emptyKey: self = .emptyKey
        case .keyNotFound: self = .keyNotFound
        case .valueProvided: self = .valueProvided
        case .leaseProvided: self = .leaseProvided
        case .duplicateKey: self = .duplicateKey
        case .compacted: self = .compacted
        case .futureRevision: self = .futureRevision
        case .leaseNotFound: self = .leaseNotFound
        case .leaseExists: self = .leaseExists
        case .leaseTooLong: self = .leaseTTLTooLarge
        // Only leaders decide, and none of them is a client.
        case .leaseDecisionStale: self = .leaseNotFound
        case .restoring(RestoreProgress.notRestoredID):
            self = .precondition(
                "this keyspace or shard was not restored, and does not serve; run spinectl "
                    + "backup restore with --keyspace, or spinectl backup open-empty")
        case .restoring(let restoreID)
        where restoreID.utf8.starts(with: RestoreProgress.standbyPrefix.utf8):
            // Unavailable, like `closed`.
            self = .notApplied(
                "this cluster is a standby, and does not serve until spinectl standby promote",
                cause: .closed)
        case .restoring(let restoreID):
            self = .precondition(
                "keyspace is being restored (\(restoreID)) and does not serve until that is done; "
                    + "run spinectl backup restore again to finish it")
        case .indexRestoring:
            self = .precondition(
                "not done: this request needs the keyspace's index, which is being built; try again later"
            )
        case .notEmpty(let revision):
            self = .precondition(
                "keyspace is not empty (revision \(revision)): restore into a new cluster")
        case .restoreMismatch(let what): self = .precondition("restore: \(what)")
        case .answerTooLarge(let limit): self = .answerTooLarge(limit: limit)
        case .tooManyChanges(let since, let limit):
            self = .outOfReach(
                "the query is too far in the past: more than \(limit) changes have been made "
                    + "since revision \(since); restart it at a newer revision")
        case .changeTooLarge(let limit): self = .changeTooLarge(limit: limit)
        case .lookupTooCostly(let limit):
            self = .precondition(
                "not done: the conditions and checks on terms would read more than \(limit) index "
                    + "entries and records; use fewer of them, or exact values that few records have"
            )
        case .sessionNotFound(let id):
            self = .outcomeUnknown(
                "session \(id.rawValue) has ended, or belongs to another keyspace")
        case .tokenForgotten(let sequence, let mark):
            self = .outcomeUnknown(
                "sequence \(sequence) is not above answered_through \(mark), so its response "
                    + "is no longer stored")
        case .tokenReused(let sequence):
            self = .malformed(
                "sequence \(sequence) of this session was used for another request: use a new "
                    + "sequence for each request, and repeat a request unchanged")
        case .sessionFull(let answers, let bytes):
            self = .notApplied(
                "the session is at its limit of \(answers) stored responses or "
                    + "\(bytes) bytes; raise answered_through to acknowledge the responses that you "
                    + "have", code: Self.resourceExhausted)
        case .tooManySessions(let limit):
            self = .limit(
                "the keyspace is at its limit of \(limit) sessions; share one session within a "
                    + "process, close unused ones, or wait for some to expire")
        case .erasesHistory:
            self = .precondition(
                "this shortens the retention, and would permanently erase clinical history; to "
                    + "confirm, set erases_history (spinectl: --erase-history)"
            )
        case .retentionNeedsBound:
            self = .precondition(
                "compaction cannot erase this keyspace's history; give an age or a number of "
                    + "revisions")
        case .retentionInvalid:
            self = .malformed(
                "the retention must be 1 to \(Retention.secondsMax) seconds, or 1 to "
                    + "\(Retention.revisionsMax) revisions")
        case .holdInvalid:
            self = .malformed(
                "a hold needs a name of 1 to \(RetentionHold.nameBytesMax) printable ASCII "
                    + "characters without spaces, and a duration of 1 to \(RetentionHold.secondsMax) "
                    + "seconds"
            )
        case .holdNotFound:
            self = EtcdError(
                Self.notFound, "spine: there is no such hold; it may have expired or been released")
        case .tooManyHolds(let limit):
            self = .limit("the keyspace is at its limit of \(limit) holds; release one first")
        case .noSpace: self = .noSpace
        case .corrupt: self = .corrupt
        case .closed: self = .closed
        case .locked: self = .locked
        case .transferMismatch(let what): self = .precondition(what)
        case .malformed(let what): self = .malformed(what)
        }
    }
}
