import Consensus
import NIOCore
import Primitives
import RecordModel
import RecordStore
import ResourceLimits
import StoreAPI
import Synchronization

/// `Store` on a `MemoryNode`. Requests run in order on the node's event loop, where they meet the planned faults.
final class MemoryStore: Store {
    let node: MemoryNode
    /// The planned faults that apply to this store's requests; nil for none.
    private let faultsFor: SpineRequests?
    private let lastStream = Atomic<UInt64>(0)

    /// The server's defaults.
    let limits = StoreLimits(
        requestBytesMax: 3 * 512 * 1024, txnOperationsMax: 128, records: RecordLimits(),
        memory: MemoryBudget())
    let leaseSecondsMin: Int64 = 2
    let cluster = MemoryNode.cluster
    let member = MemoryNode.member
    let takesReads = true
    let takesWrites = true

    init(node: MemoryNode, faultsFor: SpineRequests?) {
        self.node = node
        self.faultsFor = faultsFor
    }

    func status(of keyspace: KeyspaceID) -> GroupStatus? {
        let (hasLeader, index) = (node.hasLeader, node.shard(keyspace).store.appliedIndex)
        return GroupStatus(
            role: hasLeader ? .leader : .follower, term: MemoryShard.term,
            leader: hasLeader ? ReplicaID(member.rawValue) : nil,
            leaderNode: hasLeader ? member : nil,
            isLearner: false, commitIndex: index, lastIndex: index, appliedIndex: index)
    }

    func revision(of keyspace: KeyspaceID) -> Revision? { node.shard(keyspace).store.revision }

    func watchableRevision(of keyspace: KeyspaceID) -> Revision? {
        node.shard(keyspace).store.watchableRevision
    }

    func isTrusted(_ keyspace: KeyspaceID) -> Bool { true }

    /// Runs a request on the node's event loop, subject to the next planned fault.
    private func perform<Value: Sendable>(
        _ context: RequestContext, needsLeader: Bool = true,
        _ completion: @escaping @Sendable (Result<Value, NodeError>) -> Void,
        _ body: @escaping @Sendable (MemoryShard) -> Result<Value, NodeError>
    ) {
        @Sendable func execute(_ node: MemoryNode) -> Result<Value, NodeError> {
            needsLeader && !node.hasLeader
                ? .failure(.noLeader) : body(node.shard(context.keyspace))
        }
        node.run { [faultsFor] node in
            switch faultsFor.flatMap(node.nextFault) {
            case nil: completion(execute(node))
            case .fault(.noLeader): completion(.failure(.noLeader))
            case .fault(.lostRequest): completion(.failure(.outcomeUnknown))
            case .fault(.lostAnswer):
                _ = execute(node)
                completion(.failure(.outcomeUnknown))
            case .fault(.heldRequest):
                node.hold { _ = execute($0) }
                completion(.failure(.outcomeUnknown))
            case .fault(.delay(let delay)):
                let result = execute(node)
                node.eventLoop.scheduleTask(in: TimeAmount(delay)) { completion(result) }
            case .pause(let arrival):
                let resume: PlannedFault.Resume = { node.run { completion(execute($0)) } }
                // The test has cancelled the task that would resume the request.
                if case .terminated = arrival.yield(resume) { resume() }
            }
        }
    }

    // MARK: Writes

    func submit(
        _ body: Command.Body, _ context: RequestContext, completion: @escaping ProposalCompletion
    ) {
        perform(context, completion) { $0.submit(body, by: context.actor) }
    }

    func submit(
        together commands: [(body: Command.Body, completion: ProposalCompletion)],
        _ context: RequestContext
    ) {
        for (body, completion) in commands { submit(body, context, completion: completion) }
    }

    /// A shard removes rows as it applies the compaction.
    func whenRemoved(
        through revision: Revision, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        completion(.success(()))
    }

    // MARK: Reads

    func read(_ mode: ReadMode, _ context: RequestContext, run: @escaping ReadCompletion) {
        let consistency: ReadConsistency =
            switch mode {
            case .serializable, .probe(linearizable: false): .applied
            case .linearizable, .probe, .reaching, .feed: .linearizable
            }
        read(consistency: consistency, context) { run($0.map(\.0)) }
    }

    func read(
        consistency: ReadConsistency, _ context: RequestContext,
        run: @escaping @Sendable (Result<(RecordReader, staleness: Duration?), NodeError>) -> Void
    ) {
        perform(context, needsLeader: consistency != .applied, run) { shard in
            let (reader, staleness) = shard.makeReader(seeing: consistency)
            return .success((reader, staleness))
        }
    }

    func scan<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        completion(
            found.flatMap { reader in
                Result { () throws(RecordReadFailure) in try body(reader) }
                    .mapError { failed($0, of: reader) }
            })
    }

    func failed(_ failure: RecordReadFailure, of reader: RecordReader) -> NodeError {
        switch failure {
        case .refused(let refusal): return .refused(refusal)
        case .store(let error): preconditionFailure("the store in memory has failed: \(error)")
        }
    }

    // MARK: Leases

    func keepAlive(
        _ lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Int64?, NodeError>) -> Void
    ) {
        perform(context, completion) { .success($0.keepAlive(lease)) }
    }

    func timeToLive(
        of lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<(left: Int64, granted: Int64)?, NodeError>) -> Void
    ) {
        perform(context, completion) { .success($0.timeToLive(of: lease)) }
    }

    // MARK: Streams

    func watch(
        _ subscriber: any WatchSubscriber, needsLeader: Bool, _ context: RequestContext
    ) -> any WatchSession {
        let id = WatchStreamID(lastStream.wrappingAdd(1, ordering: .relaxed).newValue)
        node.run { $0.shard(context.keyspace).open(id, for: subscriber) }
        return MemoryWatchSession(node: node, keyspace: context.keyspace, id: id)
    }

    // `MemoryService` serves neither the server's feeds nor its pipelines.
    func add(observer: any ChangeObserver, _ context: RequestContext) -> Bool { false }
    func remove(observer: any ChangeObserver, _ context: RequestContext) {}
    func add(stream: any RequestStream, _ context: RequestContext) -> Bool { false }
    func remove(stream: any RequestStream, _ context: RequestContext) {}

    // A store in memory has no log.
    func auditRequest(_ operation: String, _ context: RequestContext) {}
    func auditRefusal(_ operation: String, because reason: String, _ context: RequestContext) {}
}
