import Primitives

/// What must be true of a shard before a batch for one of its writes, and so the batch, to be made.
package enum RecordCondition: Hashable, Sendable {
    /// The record stands at this revision; `Revision.none`: there is no record under the key.
    case modRevision(Revision)
    /// Likewise by its version; 0: there is no record.
    case version(Int64)
    /// No record in the shard carries the term.
    case termUnused(IndexTerm)
    /// Exactly one record in the shard carries the term: the one under the write's key.
    case termHeldByThisOnly(IndexTerm)
}

/// One change of a record.
package struct RecordWrite: Hashable, Sendable {
    package enum Change: Hashable, Sendable {
        /// - Parameters:
        ///   - contentType: a media type in ASCII, or nothing.
        ///   - terms: replace those of the version before.
        case put(value: Bytes, contentType: Bytes, terms: [IndexTerm])
        case delete
    }

    package var key: Bytes
    package var change: Change
    package var conditions: [RecordCondition]
    /// Of a put: what its writer has summed the record up to (`RecordChecksum`), where it has.
    package var checksum: UInt32?
    /// Of a put, as `PutRequest.guardsTerms`.
    package var guardsTerms = false

    package init(
        key: Bytes, change: Change, conditions: [RecordCondition] = [], checksum: UInt32? = nil
    ) {
        self.key = key
        self.change = change
        self.conditions = conditions
        self.checksum = checksum
    }
}

/// Changes of different records in one shard, made together at one revision or not at all. The
/// conditions of all look at the shard as it is before the batch.
package struct RecordBatch: Hashable, Sendable {
    package var writes: [RecordWrite]
    /// In a `WriteConflict` they count as further writes.
    package var checks: [RecordCheck]

    package init(_ writes: [RecordWrite], checks: [RecordCheck] = []) {
        (self.writes, self.checks) = (writes, checks)
    }

    /// What makes the batch wrong by itself, whatever the state. nil when it may be proposed.
    package func validate() -> CommandRefusal? {
        var keys: Set<Bytes> = []
        for write in writes {
            if write.key.isEmpty { return .emptyKey }
            guard keys.insert(write.key).inserted else { return .duplicateKey }
        }
        for check in checks { if let refusal = check.validate() { return refusal } }
        return writes.isEmpty && checks.isEmpty
            ? .malformed("a batch must have at least one write") : nil
    }
}

/// What came of a batch: small whatever its records hold, so that a session can keep it.
package struct BatchAnswer: Hashable, Sendable {
    package enum Outcome: Hashable, Sendable {
        /// One for each write, in order.
        case written([WriteReceipt])
        /// A condition did not hold: nothing was changed.
        case conflict(WriteConflict)
        /// More than `CommandLimits.changeBytesMax` would have been written: nothing was changed.
        case tooLarge(limit: Int)
    }

    /// The shard's revision after the batch: the modRevision of every record it put.
    package var revision: Revision
    /// Stamp of the batch's entry.
    package var timestamp: HybridTimestamp
    package var outcome: Outcome

    package init(revision: Revision, timestamp: HybridTimestamp, outcome: Outcome) {
        self.revision = revision
        self.timestamp = timestamp
        self.outcome = outcome
    }

    /// The writes in other shards whose revisions are not known.
    package var unlocatedWrites: [Int] {
        guard case .written(let receipts) = outcome else { return [] }
        return receipts.indices.filter { receipts[$0].modRevision == Revision.none }
    }

    package mutating func locate(write index: Int, at revision: Revision) {
        guard case .written(var receipts) = outcome else { return }
        receipts[index] = receipts[index].written(at: revision)
        outcome = .written(receipts)
    }
}

/// Of a put: what the record is now. Of a deletion: what the last version was.
package struct WriteReceipt: Hashable, Sendable {
    /// Whether there was a record before.
    package var existed: Bool
    /// `Revision.none` when a deletion found no record.
    package var createRevision: Revision
    /// 0 when a deletion found no record.
    package var version: Int64
    /// Of a change in another shard than the response's. `Revision.none` if it is not known.
    package var modRevision: Revision?

    package init(existed: Bool, createRevision: Revision, version: Int64) {
        self.existed = existed
        self.createRevision = createRevision
        self.version = version
    }

    /// The receipt of a prepared write, once its shard has applied it.
    package func written(at revision: Revision) -> WriteReceipt {
        guard version > 0 else { return self }
        var receipt = self
        receipt.modRevision = revision
        if !existed { receipt.createRevision = revision }
        return receipt
    }
}

/// The first condition that did not hold.
package struct WriteConflict: Hashable, Sendable {
    /// Longer keys are left out of answers.
    package static let holderBytesMax = 4 << 10

    /// Place of the write in the batch, and of the condition in the write.
    package var write: Int
    package var condition: Int
    /// Where the record under the write's key stands; `Revision.none`: there is none.
    package var modRevision: Revision
    /// Of a condition on a term: the key of a record that carries it and should not. Empty when no
    /// record does, and when the key is longer than `holderBytesMax`.
    package var holder: Bytes

    package init(write: Int, condition: Int, modRevision: Revision, holder: Bytes = []) {
        self.write = write
        self.condition = condition
        self.modRevision = modRevision
        self.holder = holder
    }
}
