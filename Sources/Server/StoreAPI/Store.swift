import Primitives
import RecordModel
import RecordStore
import WireProtocol

package typealias ProposalCompletion = @Sendable (Result<CommandOutcome, NodeError>) -> Void
/// Applies a command as the context's actor.
package typealias CommandExecutor = @Sendable (RequestContext, @escaping ProposalCompletion) -> Void
package typealias ReadCompletion = @Sendable (Result<RecordReader, NodeError>) -> Void

/// The only way from an API to the node, and so the place for access control, audit and routing.
///
/// Every operation takes the request's context. The requirements without one describe the member, for
/// response headers and admission; they reveal no record and change nothing.
///
/// A completion is called once, from any thread. It must not block, except that a completion which receives a
/// `RecordReader` runs on a read thread and may read from it, unless the context has `isBrief` set.
package protocol Store: StoreAdministration, KeyspaceAdministration {
    // MARK: The member

    var cluster: ClusterID { get }
    var member: NodeID { get }
    var limits: StoreLimits { get }
    /// etcd's `minLeaseTTL`.
    var leaseSecondsMin: Int64 { get }
    /// False while the member is overloaded (docs/operations/overload.md).
    var takesReads: Bool { get }
    var takesWrites: Bool { get }
    /// nil until the keyspace's group has started.
    func status(of keyspace: KeyspaceID) -> GroupStatus?
    /// The newest revision that this member has applied.
    func revision(of keyspace: KeyspaceID) -> Revision?
    /// The newest revision whose changes watches and feeds can read.
    func watchableRevision(of keyspace: KeyspaceID) -> Revision?
    /// False while this member's replica is damaged or differs from the others.
    func isTrusted(_ keyspace: KeyspaceID) -> Bool
    /// Notified when the revision or the leader of keyspace `system`, the cluster level, a member's offered level, a
    /// placement, or the set of replicas that this member serves may have changed. A block of the audit log is no such change.
    var changes: ChangeSignal { get }
    /// Notified when this member applies an entry of the keyspace, starts or stops leading it or loses its replica, and
    /// when the cluster level changes. Ask for it again before each wait.
    func progress(of keyspace: KeyspaceID) -> ChangeSignal

    // MARK: Writes

    func submit(
        _ body: Command.Body, _ context: RequestContext, completion: @escaping ProposalCompletion)
    /// Admits and audits the command as `submit` does, but has `executor` apply it.
    func submit(
        _ body: Command.Body, _ context: RequestContext,
        through executor: @escaping CommandExecutor,
        completion: @escaping ProposalCompletion)
    /// Proposes the commands in one log append, or refuses them all if the member is overloaded.
    func submit(
        together commands: [(body: Command.Body, completion: ProposalCompletion)],
        _ context: RequestContext)
    /// Waits until the rows that a compaction hides have been removed from this member's disk.
    func whenRemoved(
        through revision: Revision, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void)

    // MARK: Reads

    /// Declares the keys that a read will return; none if it returns only metadata, such as leases.
    ///
    /// - Returns: the context to read with.
    func authorize(reading ranges: [KeyRange], _ context: RequestContext) throws(EtcdError)
        -> RequestContext
    func read(_ mode: ReadMode, _ context: RequestContext, run: @escaping ReadCompletion)
    /// Begins the round that a later read will need, so that it leaves with those of other keyspaces. It reveals nothing.
    func beginRound(of keyspace: KeyspaceID, among rounds: SharedRounds)
    /// Also gives the staleness of the read, where it is known. Refused if the member is overloaded.
    func read(
        consistency: ReadConsistency, _ context: RequestContext,
        run: @escaping @Sendable (Result<(RecordReader, staleness: Duration?), NodeError>) -> Void)
    /// Runs a read that may be long; call it from the completion of `read`. If `body` exceeds its time slice, it
    /// starts again on a scan thread. It stops with `.readTimedOut` when the request is cancelled.
    /// A brief reader first runs `body` against memory only, and starts again on a read thread if that is not enough.
    /// If a prepared transaction refuses `body`, it runs again once that has ended, perhaps with a reader at a moment.
    func scan<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void)
    /// The first step of `scan` for a brief reader without pending transactions, at a fraction of the cost. `body` reads,
    /// and returns whether it has a result.
    ///
    /// - Returns: false if the result must be discarded. Set the reader's `needsReadThread`, and call `scan`.
    func attemptInMemory(_ body: () -> Bool) -> Bool
    /// Reports a failure of a reader, so that damage is repaired, and returns the error for the client.
    func failed(_ failure: RecordReadFailure, of reader: RecordReader) -> NodeError

    // MARK: Leases

    /// Completes with the lease's new time to live in seconds; nil if the lease does not exist.
    func keepAlive(
        _ lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Int64?, NodeError>) -> Void)
    /// Completes with the seconds left and granted; nil if the lease does not exist.
    func timeToLive(
        of lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<(left: Int64, granted: Int64)?, NodeError>) -> Void)

    // MARK: Streams

    /// - Parameter needsLeader: end the stream with `.noLeader` when the keyspace has no leader.
    func watch(
        _ subscriber: any WatchSubscriber, needsLeader: Bool, _ context: RequestContext
    ) -> any WatchSession
    /// - Returns: false if the store is stopping.
    func add(observer: any ChangeObserver, _ context: RequestContext) -> Bool
    func remove(observer: any ChangeObserver, _ context: RequestContext)
    /// - Returns: false if the store is stopping.
    func add(stream: any RequestStream, _ context: RequestContext) -> Bool
    func remove(stream: any RequestStream, _ context: RequestContext)

    // MARK: Audit

    /// Logs a request that changes retention or restores data (docs/client/records.md, "Audit trail").
    func auditRequest(_ operation: String, _ context: RequestContext)
    func auditRefusal(_ operation: String, because reason: String, _ context: RequestContext)
    /// Records the keys that a query returns, which `authorize(reading:_:)` could not know.
    func audit(returning keys: @autoclosure () -> [Bytes], _ context: RequestContext)
}

/// For a store without access control.
extension Store {
    package func submit(
        _ body: Command.Body, _ context: RequestContext,
        through executor: @escaping CommandExecutor,
        completion: @escaping ProposalCompletion
    ) {
        executor(context, completion)
    }

    package func authorize(reading ranges: [KeyRange], _ context: RequestContext) throws(EtcdError)
        -> RequestContext
    {
        context
    }

    package func audit(returning keys: @autoclosure () -> [Bytes], _ context: RequestContext) {}
}

/// For a store that makes no brief readers, and takes no rounds.
extension Store {
    package func beginRound(of keyspace: KeyspaceID, among rounds: SharedRounds) {}

    package func attemptInMemory(_ body: () -> Bool) -> Bool { false }
}

/// Which state a read sees, and in which queue it waits.
package enum ReadMode: Sendable {
    /// Sees every write that was acknowledged before the read.
    case linearizable
    /// Sees what this member has applied.
    case serializable
    /// Serializable if this member has applied the revision, and linearizable otherwise.
    case reaching(Revision)
    /// A health check. It does not count as client load, for which catching up would speed up.
    case probe(linearizable: Bool)
    /// Serializable, on the feeds' own threads, with no time limit.
    case feed

    package init(linearizable: Bool) { self = linearizable ? .linearizable : .serializable }
}
