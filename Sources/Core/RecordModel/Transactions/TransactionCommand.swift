import Primitives

// Transactions across the groups of one keyspace (docs/formats/transactions.md). A group is named by its shard or
// partition number, and times are microseconds since 1970.

/// One attempt of a transaction. In a conflict the lower ID may wait, and the higher one starts again.
package struct TransactionID: Hashable, Comparable, Sendable, CustomStringConvertible {
    /// When the first attempt began.
    package var start: UInt64
    /// Random, and different for each attempt.
    package var nonce: UInt64

    package init(start: UInt64, nonce: UInt64) { (self.start, self.nonce) = (start, nonce) }

    package static func < (a: Self, b: Self) -> Bool { (a.start, a.nonce) < (b.start, b.nonce) }
    package var description: String { String(nonce, radix: 16) }
}

package enum TransactionLimits {
    /// Prepared transactions in one group, and the bytes of their rows. Beyond either, a prepare is refused as locked
    /// unless it would be the only one. Apply checks both, so other values need another semantics level.
    package static let preparedMax = 1_024
    package static let preparedBytesMax = 64 << 20
    /// Decisions in one response, and in one `forget`.
    package static let decisionsPerPage = 2_048
    /// Microseconds by which two members' clocks may differ. Each may be 500 ms from a quorum (`QuorumClock.offsetMax`).
    package static let skewMax: UInt64 = 1_000_000
}

/// A transaction's conditions and writes in one group. All its reads see the state before its writes.
package enum TransactionPart: Hashable, Sendable {
    case batch(RecordBatch)
    /// The transaction commits only if it succeeds. It may use no lease, delete no range, and write nothing on failure.
    case txn(TxnRequest)
    /// As `DerivedCommand.txn`.
    case indexed(TxnRequest, generation: UInt64, terms: [DerivedTerms], guards: [DerivedGuard])

    /// The command that does the same in a single group.
    package var body: Command.Body {
        switch self {
        case .batch(let batch): .write(batch, nil)
        case .txn(let txn): .operation(.txn(txn))
        case .indexed(let txn, let generation, let terms, let guards):
            .derived(.txn(txn, generation: generation, terms: terms, guards: guards))
        }
    }

    package func validate() -> CommandRefusal? {
        func isAllowed(_ operation: Operation) -> Bool {
            switch operation {
            case .range: true
            case .put(let put): put.lease == 0 && !put.ignoresLease
            case .deleteRange(let delete): delete.range.end == .single
            case .txn(let nested): (nested.success + nested.failure).allSatisfy(isAllowed)
            }
        }
        switch self {
        case .batch: return nil
        case .txn(let txn), .indexed(let txn, _, _, _):
            if txn.success.allSatisfy(isAllowed), !txn.failure.contains(where: \.changesState) {
                return nil
            }
            return .malformed(
                "a transaction across groups cannot use a lease, delete a range, or write when it fails"
            )
        }
    }
}

/// That a transaction has committed.
package struct TransactionCommit: Hashable, Sendable {
    /// The timestamp of all its versions, in every group.
    package var time: UInt64
    /// The versions that it writes in all groups.
    package var versions: Int

    package init(time: UInt64, versions: Int) { (self.time, self.versions) = (time, versions) }
}

/// Each may be applied late, and all but `decide` twice.
package enum TransactionCommand: Hashable, Sendable {
    /// Checks the part's conditions, and stores its writes and locks.
    ///
    /// - Parameters:
    ///   - patience: milliseconds after which another member may abort the transaction.
    ///   - after: the entry gets a later timestamp.
    case prepare(TransactionID, TransactionPart, decider: UInt32, patience: Int, after: UInt64)
    /// The commit point: applies the deciding group's own part, and stores the decision.
    case decide(TransactionID, TransactionPart, Votes, Session?)
    /// Applies the prepared writes, and releases the locks.
    case finish(TransactionID, TransactionCommit)
    /// Drops the prepared writes, if they were prepared at that time or earlier.
    case abort(TransactionID, preparedThrough: UInt64)
    /// Returns the decision. Without one, no transaction with a prepare at that time or earlier can commit here any more.
    case resolve(TransactionID, preparedAt: UInt64)
    /// Deletes decisions that every participant has finished.
    case forget([TransactionID])
    /// Returns the token's response. If it has none, this outcome becomes it.
    case reject(Session, BatchAnswer.Outcome?)
    /// Later entries get later timestamps.
    case close(through: UInt64)
    /// Keeps new writes out of a reader's footprint until an `abort`. It is stored as a prepared transaction without writes
    /// that its own group decides, and it does not wait for those that are prepared.
    case lock(TransactionID, Footprint, group: UInt32, patience: Int)
    /// An operator's abort: releases the locks, and keeps the transaction as overridden.
    case unlock(TransactionID)
    /// Drops a contradicted transaction.
    case dismiss(TransactionID)

    /// What the other groups have prepared.
    package struct Votes: Hashable, Sendable {
        package var groups: [UInt32]
        /// The earliest and the latest of their prepares.
        package var times: ClosedRange<UInt64>
        package var versions: Int

        package init(groups: [UInt32], times: ClosedRange<UInt64>, versions: Int) {
            (self.groups, self.times, self.versions) = (groups, times, versions)
        }
    }

    /// The deciding group stores the response to the whole batch under its token.
    package struct Session: Hashable, Sendable {
        package var token: SessionToken
        package var fingerprint: UInt64
        /// One for each write of the batch; nil for those of the deciding group.
        package var receipts: [WriteReceipt?]

        package init(token: SessionToken, fingerprint: UInt64, receipts: [WriteReceipt?] = []) {
            (self.token, self.fingerprint, self.receipts) = (token, fingerprint, receipts)
        }
    }

    /// The entry's timestamp is raised above this time.
    package var follows: UInt64 {
        #if PlantedBugs
            if PlantedBug.active == .finishLeavesTheClock, case .finish = self { return 0 }
            if PlantedBug.active == .decisionBeforeAPrepare, case .decide = self { return 0 }
        #endif
        switch self {
        case .prepare(_, _, _, _, let time), .close(let time): return time
        case .decide(_, _, let votes, _): return votes.times.upperBound
        case .finish(_, let commit): return commit.time
        case .abort, .resolve, .forget, .reject, .lock, .unlock, .dismiss: return 0
        }
    }

    package var part: TransactionPart? {
        switch self {
        case .prepare(_, let part, _, _, _), .decide(_, let part, _, _): part
        case .finish, .abort, .resolve, .forget, .reject, .close, .lock, .unlock, .dismiss: nil
        }
    }

    /// It only ends transactions, so a fenced group still applies it.
    package var settles: Bool {
        switch self {
        case .finish, .abort, .resolve, .forget, .unlock, .dismiss: true
        case .prepare, .decide, .reject, .close, .lock: false
        }
    }
}
