import Primitives

package struct RangeResult: Hashable, Sendable {
    package var records: [Record]
    /// Keys in the range, whatever the limit (etcd `RangeResponse.count`).
    package var count: Int
    /// True when the limit left records out.
    package var more: Bool
    package init(records: [Record] = [], count: Int = 0, more: Bool = false) {
        self.records = records
        self.count = count
        self.more = more
    }
}

package struct TxnResult: Hashable, Sendable {
    /// Whether all compares held.
    package var succeeded: Bool
    package var results: [OperationResult]
    package init(succeeded: Bool, results: [OperationResult]) {
        self.succeeded = succeeded
        self.results = results
    }
}

package indirect enum OperationResult: Hashable, Sendable {
    case range(RangeResult)
    case put(previous: Record?)
    case deleteRange(deleted: Int, previous: [Record])
    case txn(TxnResult)
}

/// Why the state machine did not do what was asked. Deterministic: every replica refuses alike.
package enum CommandRefusal: Error, Hashable, Sendable {
    /// etcd's "key is not provided".
    case emptyKey
    /// `ignoresValue` or `ignoresLease` on a key that is not there.
    case keyNotFound
    /// One transaction puts a key twice, or puts what it deletes.
    case duplicateKey
    /// The revision is below the compaction floor.
    case compacted(floor: Revision)
    /// The revision has not been reached.
    case futureRevision(current: Revision)
    case leaseNotFound(Int64)
    case leaseExists(LeaseID)
    /// A lease of more than `Lease.secondsMax` or less than one second.
    case leaseTooLong(seconds: Int64)
    /// A decision of a leader about a lease, after its term or about an earlier generation.
    case leaseDecisionStale(LeaseID)
    /// A value was given together with `ignoresValue`.
    case valueProvided
    /// A lease was given together with `ignoresLease`.
    case leaseProvided
    /// A restore into this keyspace has begun and not been activated: it neither serves nor writes.
    case restoring(restoreID: String)
    /// It needs the derived index, which a restore has not completed. The time is an estimate.
    case indexRestoring(secondsLeft: UInt64)
    /// A restore was asked for in a keyspace that holds records.
    case notEmpty(revision: Revision)
    /// A restore step that does not fit the state the keyspace is in; the text says which.
    case restoreMismatch(String)
    /// The records asked for take more than `AnswerLimits` allows, in bytes.
    case answerTooLarge(limit: Int)
    /// More was changed after the revision of a query than `QueryLimits.changesMax`.
    case tooManyChanges(since: Revision, limit: Int)
    /// The command would write more than `CommandLimits.changeBytesMax`, in bytes.
    case changeTooLarge(limit: Int)
    /// A batch's conditions and checks take more than `CommandLimits.lookupStepsMax` steps.
    case lookupTooCostly(limit: Int)
    /// The session has ended, or there never was one: whether the token was applied is not known.
    case sessionNotFound(LeaseID)
    /// The token is at or below the client's low-water mark: its answer is forgotten.
    case tokenForgotten(sequence: UInt64, answeredThrough: UInt64)
    /// The token was used for another batch.
    case tokenReused(sequence: UInt64)
    /// The session holds as many answers, or bytes of them, as `SessionLimits` allows.
    case sessionFull(answers: Int, bytes: Int)
    /// The shard has `SessionLimits.sessionsMax` sessions.
    case tooManySessions(limit: Int)
    /// The keyspace would keep less than it does, and whoever asked has not said that history may go.
    case erasesHistory
    /// Etcd's clients must not decide what goes from a keyspace that retains all.
    case retentionNeedsBound
    /// Neither an age nor a number of revisions that can be meant.
    case retentionInvalid
    /// A name or a time that a hold cannot have.
    case holdInvalid
    case holdNotFound
    /// The keyspace has `RetentionHold.countMax` holds.
    case tooManyHolds(limit: Int)
    /// A member has no space left (`AlarmSet.noSpace`): only what gives space back is done.
    case noSpace
    /// Members hold different data (`AlarmSet.corrupt`): clients change nothing.
    case corrupt
    /// The keyspace is the target of a transfer, or a source that one has fenced.
    case closed
    /// A step that does not fit the keyspace's `TransferState`; the text says why.
    case transferMismatch(String)
    /// It conflicts with a transaction across groups that is prepared here. Try again once that has ended.
    case locked(by: TransactionID)
    /// The entry's bytes could not be decoded: refused by every replica alike, changes nothing.
    case malformed(String)
}

/// What applying one command gave.
package struct CommandOutcome: Hashable, Sendable {
    /// The shard's revision after the command.
    package var revision: Revision
    /// Stamp of the command's entry.
    package var timestamp: HybridTimestamp
    package var result: Result<CommandResult, CommandRefusal>
    package init(
        revision: Revision, timestamp: HybridTimestamp,
        result: Result<CommandResult, CommandRefusal>
    ) {
        self.revision = revision
        self.timestamp = timestamp
        self.result = result
    }
}

package enum CommandResult: Hashable, Sendable {
    case operation(OperationResult)
    /// The floor stands at the revision asked for.
    case compacted
    case restore(RestoreProgress)
    case lease(LeaseResult)
    case write(BatchAnswer)
    /// The shard has these alarms, or newer ones.
    case alarmsTaken
    /// The policy stands, or the hold was released, or time was told.
    case retained
    case held(RetentionHold)
    /// A pass of the derived index has begun, or a step was applied or ignored.
    case indexed
    /// The number of versions erased, deletions included. With 0 the revision has not changed.
    case expunged(versions: Int)
    /// The state after the command, whether or not its sequence matched.
    case transfer(TransferState)
    case transaction(TransactionResponse)
}

/// Where a restore into a keyspace stands.
package struct RestoreProgress: Hashable, Sendable {
    package enum Phase: UInt8, Sendable {
        /// No restore has been begun: the keyspace serves.
        case none
        /// Rows are being taken in. Not serving.
        case loading
        /// All rows are there and the digest matched. Not serving yet.
        case verified
        /// Restored, and serving.
        case active
    }
    /// The `restoreID` of a keyspace that was created for a restore which has not begun.
    package static let awaitedID = "not begun"

    package var phase: Phase
    package var restoreID: String
    /// The next sequence number of `restoreRows` that will be taken.
    package var nextSequence: UInt64
    package var rowCount: UInt64
    package var digest: LogicalDigest
    /// The revision that the activation jumped to; `Revision.none` if there was no jump yet.
    package var resumedRevision = Revision.none
    /// Of a standby: how far it has come, in its follower's encoding.
    package var cursor: Bytes = []
    package init(
        phase: Phase, restoreID: String, nextSequence: UInt64, rowCount: UInt64,
        digest: LogicalDigest
    ) {
        self.phase = phase
        self.restoreID = restoreID
        self.nextSequence = nextSequence
        self.rowCount = rowCount
        self.digest = digest
    }
}
