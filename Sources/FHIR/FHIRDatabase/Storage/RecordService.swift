import NIOCore
import Primitives
import RecordModel
import RecordStore

/// What the FHIR layer needs of a record store: one base's keyspace as an in-process node or a
/// remote client serves it. Every read is linearizable. Calls may run concurrently; none may block
/// the cooperative pool.
package protocol RecordService: Sendable {
    /// Applies the transaction as one log entry, whatever its size up to the keyspace's own limit:
    /// all of it or nothing. A transaction whose compares failed is an answer, not an error.
    func execute(_ txn: TxnRequest) async throws(RecordServiceError) -> AppliedTxn

    /// The record as of a revision (nil: the newest); nil when the key does not exist there.
    func record(
        _ key: Bytes, at revision: Revision?
    ) async throws(RecordServiceError) -> Record?

    /// The version of the key that was written at exactly this revision, put or deletion; nil
    /// when that revision did not change the key. When one revision changed a key twice, the last.
    func version(
        of key: Bytes, modRevision: Revision
    ) async throws(RecordServiceError) -> RecordVersion?

    /// Versions of the key over all its lives, newest first, deletions included.
    ///
    /// - Parameters:
    ///   - limit: at most this many, at least 1.
    ///   - before: only versions whose modRevision is below it; nil starts at the newest.
    func history(
        of key: Bytes, limit: Int, before: Revision?
    ) async throws(RecordServiceError) -> [RecordVersion]

    /// Records by their keys.
    func range(_ request: RangeRequest) async throws(RecordServiceError) -> RangeResult

    /// Proposes a command for the derived index.
    ///
    /// - Returns: the result, if the command is a transaction.
    func submit(_ command: DerivedCommand) async throws(RecordServiceError) -> AppliedTxn?

    /// Sets or releases a retention hold.
    func retain(_ command: RetentionCommand) async throws(RecordServiceError)

    /// Erases a key with all its versions and index rows.
    ///
    /// - Returns: the number of versions erased; 0 if there is no such key.
    func expunge(_ key: Bytes) async throws(RecordServiceError) -> Int

    /// Runs `body` on one state of the keyspace, on a thread that may block. If it takes long it is stopped and run
    /// again, so it must have no effects.
    ///
    /// - Parameter body: returns its value, and the bytes that the value holds in memory.
    func read<Value: Sendable>(
        linearizable: Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> (Value, bytes: Int)
    ) async throws(RecordServiceError) -> Value

    /// As `read`, for a body that normally reads few rows. It first runs on `loop` against memory only, so it must not
    /// block. If it needs the disk or exceeds a budget of rows and bytes, its reads fail, its result is discarded, and it
    /// runs again as for `read`. It must therefore not remember anything that it concludes from a failed read.
    ///
    /// - Parameter loop: nil for a body that starts on a read thread.
    /// - Parameter isStoppable: false runs it to its end although the task is cancelled or the client has gone.
    /// - Parameter discard: frees the body's result, which has to wait for memory.
    func readBriefly(
        linearizable: Bool, on loop: (any EventLoop)?, isStoppable: Bool,
        discard: @Sendable () -> Void, _ body: @escaping BriefRead
    )
        async throws(RecordServiceError) -> (any Error)?

    /// Begins the round for the reads of the current `RequestReads`, without waiting for it.
    func beginRound()

    var status: RecordServiceStatus { get }

    /// Returns once `status` differs from `seen`, the deadline has passed, or the task is cancelled.
    func wait(whileStatusIs seen: RecordServiceStatus, until deadline: ContinuousClock.Instant?)
        async

    /// False in a restored cluster until an operator releases it.
    func mayNotify() async -> Bool
}

/// A read that keeps its own result. It returns its own failure, if any, and the bytes that its result holds.
package typealias BriefRead =
    @Sendable (RecordReader) throws(RecordReadFailure) -> ((any Error)?, bytes: Int)

extension RecordService {
    package func beginRound() {}

    package func readBriefly(
        linearizable: Bool, on loop: (any EventLoop)?, isStoppable: Bool,
        discard: @Sendable () -> Void, _ body: @escaping BriefRead
    )
        async throws(RecordServiceError) -> (any Error)?
    {
        try await read(linearizable: linearizable, body)
    }

    /// For a service that does not announce its changes.
    package func wait(
        whileStatusIs seen: RecordServiceStatus, until deadline: ContinuousClock.Instant?
    ) async {
        await SharedPoller.background.wait { status != seen || deadline.map { $0 <= .now } == true }
    }

    package func mayNotify() async -> Bool { true }
}

/// What this node knows about the keyspace without asking another.
package struct RecordServiceStatus: Equatable, Sendable {
    /// The term, if this node is the leader. Background work runs on the leader.
    package var ledTerm: Term?
    /// Changes whenever this node applies an entry.
    package var appliedIndex: LogIndex
    /// Formats above this level must not be written.
    package var clusterLevel: ClusterLevel

    package var isLeader: Bool { ledTerm != nil }

    package init(ledTerm: Term?, appliedIndex: LogIndex, clusterLevel: ClusterLevel) {
        self.ledTerm = ledTerm
        self.appliedIndex = appliedIndex
        self.clusterLevel = clusterLevel
    }
}

/// What an applied transaction gave.
package struct AppliedTxn: Sendable {
    /// The keyspace's revision after the transaction: the modRevision of every record it changed.
    package var revision: Revision
    /// Stamp of its log entry: the timestamp of every version it wrote.
    package var timestamp: HybridTimestamp
    package var result: TxnResult
    /// Set if it has succeeded in a partitioned base. `revision` is that of its first resource.
    var parts: AppliedParts?
    /// It has failed, and a `UniqueFence` stands in its way.
    var hadOldParameters = false

    /// The versionId of a resource that it wrote or deleted.
    package func revision(of key: Bytes) -> Revision { parts?.revisions[key] ?? revision }
    package init(revision: Revision, timestamp: HybridTimestamp, result: TxnResult) {
        self.revision = revision
        self.timestamp = timestamp
        self.result = result
    }
}

/// Where a transaction of a partitioned base was applied.
final class AppliedParts: Sendable {
    /// All that took part. Its timestamp follows their earlier writes.
    let partitions: Set<Int>
    /// By key, if the partitions are several.
    let revisions: [Bytes: Revision]
    /// By the key of a resource, the numbers that it has stored for the versions in other partitions.
    let references: [Bytes: [Bytes: Revision]]

    init(
        _ partitions: Set<Int>, revisions: [Bytes: Revision] = [:],
        references: [Bytes: [Bytes: Revision]] = [:]
    ) {
        (self.partitions, self.revisions, self.references) = (partitions, revisions, references)
    }
}

/// Why a `RecordService` did not answer. Reasons are for an operator; they name no record's
/// contents.
package enum RecordServiceError: Error, Hashable, Sendable {
    /// Certainly not done, and may succeed later: no leader, a full queue, a stopping node.
    case unavailable(reason: String)
    /// Certainly not done: other requests have the memory budget.
    case noMemory(reason: String)
    /// Certainly not done: the request needs more memory than one may have.
    case tooMuchMemory(limit: Int)
    /// A write that may or may not have been applied. Never retried by the layer below.
    case outcomeUnknown(reason: String)
    /// Every replica refused it alike; changed nothing.
    case refused(CommandRefusal)
    /// The transaction is larger than one log entry may be. Certainly not done.
    case tooLarge(bytes: Int, limit: Int)

    /// Of `unavailable`, for every queue that is full or too slow.
    package static let overloadReason: String =
        "the member is overloaded, and too many requests are waiting"
}
