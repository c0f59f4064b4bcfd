import Primitives

/// What a member asks of one group. Reads are linearizable, and a fenced group serves them too.
package enum TransactionRequest: Hashable, Sendable {
    case read(Read)
    case apply(TransactionCommand)
    /// A prepare of a transaction that holds no locks, and may therefore wait for any other. With a decide, it only waits
    /// until that could be applied, and gives `done`.
    ///
    /// - Parameter behind: the transaction that refused the last attempt.
    case queue(TransactionCommand, behind: TransactionID?)
    /// Asks the leader's lock queue. It gives `done`, `locked` or `busy`.
    case turn(LockRequest)
    case leave(TransactionID)

    package var command: TransactionCommand? {
        switch self {
        case .apply(let command), .queue(let command, _): command
        case .read, .turn, .leave: nil
        }
    }

    package enum Read: Hashable, Sendable {
        case status
        /// One page, in the order of IDs.
        case decisions(after: TransactionID?)
        /// The revision of each key's version with this timestamp.
        case revisions([Bytes], time: UInt64)
        /// The last revision that was applied by this closed time, as the only one of `revisions`.
        case cut(time: UInt64)
        /// What has touched the footprint since this closed time. A fenced group refuses it.
        case changes(Footprint, after: UInt64)
        /// `committed`, or `done` if the transaction has no decision.
        case decision(TransactionID)
        /// The keys that a prepared or overridden transaction writes.
        case keys(TransactionID)
        /// Which of the transactions with these nonces have versions here that committed after the time.
        case commits([UInt64], after: UInt64, from: Bytes)
        /// The decisions that one replica has for them. It is not linearizable, so it needs no majority.
        case localDecisions([TransactionID])
    }
}

package enum TransactionResponse: Hashable, Sendable {
    /// - Parameter key: one of the keys that it writes.
    case prepared(PartResult, time: UInt64, versions: Int, key: Bytes?)
    /// A condition does not hold, and nothing is stored.
    case failed(PartResult)
    case decided(PartResult, TransactionCommit, Revision)
    /// The token's response. This attempt has not committed, and never will.
    case responded(BatchAnswer)
    case committed(TransactionCommit)
    /// It will never commit. Another attempt must prepare after this time.
    case aborted(through: UInt64)
    /// It was aborted, or it committed and every group has finished it.
    case forgotten
    /// The group's revision after the writes. A `finish` that finds nothing to apply gives `done`.
    case finished(Revision)
    case done
    case status(TransactionStatus)
    case decisions([TransactionDecision])
    /// `Revision.none` for a version that is no longer kept.
    case revisions([Revision])
    /// Whether such a write has been applied, and otherwise the prepared transactions that have one.
    case changes(areApplied: Bool, prepared: [PreparedTransaction])
    case refused(CommandRefusal)
    /// The lock queue is full, or the command has waited too long for this transaction. It had no effect.
    case busy(TransactionID)
    case keys([Bytes])
    case commits(CommitPage)
    /// No replica took the request, so it had no effect.
    case unserved
    /// There was no response. The request may take effect at any time.
    case unknown
}

package struct CommitPage: Hashable, Sendable {
    /// By nonce.
    package var commits: [UInt64: TransactionCommit] = [:]
    /// False if retention or a merge may have hidden a commit.
    package var hasAllHistory = true
    /// The start of the next page.
    package var next: Bytes?

    package init() {}
}

package enum PartResult: Hashable, Sendable {
    case batch(BatchAnswer.Outcome)
    case txn(TxnResult)

    package var succeeded: Bool {
        switch self {
        case .batch(.written): true
        case .batch: false
        case .txn(let result): result.succeeded
        }
    }

    /// Empty unless it is a batch that succeeded.
    package var receipts: [WriteReceipt] {
        if case .batch(.written(let receipts)) = self { receipts } else { [] }
    }
}

/// A transaction that holds locks in a group.
package struct PreparedTransaction: Hashable, Sendable {
    package enum State: UInt8, Sendable {
        case locked
        /// An operator has aborted it here, without the deciding group.
        case unlocked
        /// It was unlocked, but the deciding group had committed it. This group lacks its writes.
        case contradicted
    }

    package var state = State.locked
    package var id: TransactionID
    package var decider: UInt32
    /// Of the prepare. The commit time is later.
    package var time: UInt64
    /// Milliseconds.
    package var patience: Int
    /// Of its row.
    package var bytes: Int

    package init(id: TransactionID, decider: UInt32, time: UInt64, patience: Int, bytes: Int) {
        (self.id, self.decider, self.time, self.patience, self.bytes) = (
            id, decider, time, patience, bytes
        )
    }
}

/// The deciding group's record of a commit. An abort leaves none.
package struct TransactionDecision: Hashable, Sendable {
    package var id: TransactionID
    package var commit: TransactionCommit
    /// The other groups.
    package var groups: [UInt32]
    package var firstPrepare: UInt64

    package init(
        id: TransactionID, commit: TransactionCommit, groups: [UInt32], firstPrepare: UInt64
    ) {
        (self.id, self.commit, self.groups, self.firstPrepare) = (id, commit, groups, firstPrepare)
    }
}

package struct TransactionStatus: Hashable, Sendable {
    /// False while a transfer or a restore has closed the group.
    package var isServing = true
    /// No version, prepare or decision in the group is newer.
    package var lastWrite: UInt64 = 0
    /// Only a transaction in `prepared` can still write a version with this timestamp or an earlier one.
    package var closedThrough: UInt64 = 0
    /// Oldest first.
    package var prepared: [PreparedTransaction] = []
    /// Those that an operator has aborted. They hold no locks, and are kept to be compared with their decision.
    package var overridden: [PreparedTransaction] = []
    package var decisions = 0

    package init() {}

    package var isSettled: Bool { prepared.isEmpty && overridden.isEmpty && decisions == 0 }

    /// The transactions whose outcome this group has still to learn.
    package var unresolved: [PreparedTransaction] {
        prepared + overridden.filter { $0.state == .unlocked }
    }
}
