import Primitives

/// Names a proposal, so that the node which made it finds the answer among what it applies. Not an
/// idempotence token: a client's retry is another proposal.
package struct ProposalID: Hashable, Sendable {
    package var node: NodeID
    /// Raised at each start of the node, so that ids never repeat over restarts.
    package var incarnation: UInt64
    package var sequence: UInt64
    package init(node: NodeID, incarnation: UInt64, sequence: UInt64) {
        self.node = node
        self.incarnation = incarnation
        self.sequence = sequence
    }
}

/// What a log entry asks the state machine to do. Encoded by `Command.encode` into the entry's
/// payload (docs/formats/command.md).
package struct Command: Hashable, Sendable {
    /// Cases with large payloads are indirect, because every command is copied at the size of the largest.
    package enum Body: Hashable, Sendable {
        case operation(Operation)
        /// Raises the floor that etcd's API shows; removes nothing by itself.
        case compact(through: Revision)
        /// Empties nothing: refused unless the keyspace is empty or in a restore. A second begin
        /// starts over and drops the rows taken so far.
        ///
        /// - Parameter historyFloor: below it versions may be missing; nil where that follows from the
        ///   keyspace's initial retention and `compactRevision`.
        indirect case restoreBegin(
            restoreID: String, revision: Revision, compactRevision: Revision,
            historyFloor: Revision? = nil)
        /// Rows in key order, versions of a key from the oldest on; `rows` as `VersionRow.encode`
        /// wrote them, one after another.
        case restoreRows(restoreID: String, sequence: UInt64, rows: Bytes)
        /// Compares count and digest of what was taken in with what the archive says.
        indirect case restoreFinish(restoreID: String, rowCount: UInt64, digest: LogicalDigest)
        /// Lets the keyspace serve. Only after a finish that matched.
        case restoreActivate(restoreID: String)
        indirect case lease(LeaseCommand)
        /// With a token it is done once, however often it is proposed.
        case write(RecordBatch, SessionToken?)
        /// What group 0 says of the cluster's alarms.
        case alarms(ShardAlarms)
        indirect case retention(RetentionCommand)
        indirect case restore(RestoreCommand)
        indirect case derived(DerivedCommand)
        /// Erases every version of a key, whatever the retention and the holds, and leaves an expunge marker
        /// (docs/formats/record-tables.md, "Expunge").
        case expunge(key: Bytes)
        indirect case transfer(TransferCommand)
        indirect case transaction(TransactionCommand)
    }

    package var id: ProposalID
    package var body: Body
    /// The author of the versions that the command writes: 1 to `RecordLimits.actorBytesMax` bytes.
    package var actor: String?

    package init(id: ProposalID, body: Body, actor: String? = nil) {
        self.id = id
        self.body = body
        self.actor = actor
    }
}
