import PeerProtocol
import Primitives
import RecordModel
import RecordStore
import ResourceLimits
import StoreAPI
import Telemetry

/// `Store` as this node implements it. Every client request passes through here.
package final class NodeStore: Store {
    let node: Node
    package let limits: StoreLimits
    let keyValueTimer = KeyValueTimer()

    package init(_ node: Node) {
        self.node = node
        limits = node.configuration.storeLimits
    }

    // MARK: The member

    package var cluster: ClusterID { node.cluster }
    package var member: NodeID { node.id }
    package var leaseSecondsMin: Int64 { node.leases.leaseSecondsMin }
    package var takesReads: Bool { node.reads.takesReads }
    package var takesWrites: Bool { node.proposer.takesWrites }
    package var changes: ChangeSignal { node.context.board.changes }

    package func progress(of keyspace: KeyspaceID) -> ChangeSignal {
        node.context.board.progress(of: keyspace.group)
    }

    package func status(of keyspace: KeyspaceID) -> GroupStatus? {
        node.context.board.status(of: keyspace.group)
    }

    package func revision(of keyspace: KeyspaceID) -> Revision? {
        node.context.stores[keyspace.group]?.revision
    }

    package func watchableRevision(of keyspace: KeyspaceID) -> Revision? {
        node.context.stores[keyspace.group]?.watchableRevision
    }

    package func isTrusted(_ keyspace: KeyspaceID) -> Bool {
        node.context.stores[keyspace.group]?.trust == .trusted
    }

    // MARK: Writes

    package func submit(
        _ body: Command.Body, _ context: RequestContext, completion: @escaping ProposalCompletion
    ) {
        let keyspace = context.located
        node.proposer.submit(
            body, to: keyspace, by: actor(of: context),
            completion: completing(body, in: keyspace, context, completion))
    }

    private func completing(
        _ body: Command.Body, in keyspace: KeyspaceID, _ context: RequestContext,
        _ completion: @escaping ProposalCompletion
    ) -> ProposalCompletion {
        let timed = keyValueTimer.timing(proposal: tracing(proposal: completion, context), context)
        return repeatingWhileLocked(body, in: keyspace, context, timed)
    }

    package func submit(
        together commands: [(body: Command.Body, completion: ProposalCompletion)],
        _ context: RequestContext
    ) {
        let keyspace = context.located
        let timed = commands.map {
            (body: $0.body, completion: completing($0.body, in: keyspace, context, $0.completion))
        }
        node.proposer.submit(together: timed, to: keyspace, by: actor(of: context))
    }

    func actor(of context: RequestContext) -> String? {
        if context.isRevert, context.keyspace != .system {
            return Authorship(author: context.actor, .revert).stored
        }
        guard let actor = context.actor, !actor.isEmpty else { return nil }
        return actor
    }

    package func whenRemoved(
        through revision: Revision, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        node.replicator.remover.whenRemoved(
            in: context.located.group, through: revision, completion)
    }

    // MARK: Reads

    package func read(_ mode: ReadMode, _ context: RequestContext, run: @escaping ReadCompletion) {
        let keyspace = context.located
        let run: ReadCompletion =
            context.trace?.isRecorded == true ? tracing(read: run, context) : run
        switch mode {
        case .linearizable where keyspace.isShard,
            _ where context.moment != nil && keyspace.isShard,
            .serializable where keyspace.isShard && awaitsCopy(keyspace, context),
            .reaching where keyspace.isShard && awaitsCopy(keyspace, context):
            readGuarded(keyspace, context, run: keyValueTimer.timing(read: run, context))
        case .linearizable:
            node.reads.read(
                keyspace, linearizable: true, on: context.readLoop,
                atOnce: context.mayCompleteAtOnce, sharing: context.sharedRounds,
                run: keyValueTimer.timing(read: run, context))
        case .serializable:
            node.reads.read(
                keyspace, linearizable: false, on: context.readLoop,
                atOnce: context.mayCompleteAtOnce,
                run: keyValueTimer.timing(read: run, context))
        case .reaching(let revision):
            node.reads.read(
                keyspace, reaching: revision, run: keyValueTimer.timing(read: run, context))
        case .probe(linearizable: true): node.probes.read(keyspace, run: run)
        case .probe: node.reads.read(keyspace, linearizable: false, isProbe: true, run: run)
        case .feed: node.reads.readForFeed(of: keyspace, run: run)
        }
    }

    package func read(
        consistency: ReadConsistency, _ context: RequestContext,
        run: @escaping @Sendable (Result<(RecordReader, staleness: Duration?), NodeError>) -> Void
    ) {
        let keyspace = context.located
        let run = keyValueTimer.timing(tracing(read: run, context), context)
        guard keyspace.isShard,
            consistency == .linearizable || context.moment != nil || awaitsCopy(keyspace, context)
        else {
            return node.reads.read(keyspace, consistency, on: context.readLoop, run: run)
        }
        guard takesReads else { return run(.failure(.overloaded)) }
        readGuarded(keyspace, context) { run($0.map { ($0, staleness: .zero) }) }
    }

    /// Whether this replica of a new shard may still lack records of the shards that it replaces. Its state would be
    /// incomplete rather than old, so a read must catch up first.
    private func awaitsCopy(_ shard: KeyspaceID, _ context: RequestContext) -> Bool {
        guard !shard.isFHIR, !context.readsWhileClosed, let store = node.context.stores[shard.group]
        else { return false }
        // In this order, because the revision rises only after the copy has begun.
        if store.revision == .initial, let map = shards(of: shard.whole) {
            let copies = map.targets + map.shards.filter { !$0.origins.isEmpty }
            return copies.contains { map.keyspace.shard($0.number) == shard }
        }
        return [.loading, .following].contains(store.transferPhase)
    }

    package func scan<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        let keyspace = context.located
        if keyspace.isShard, case .success(let reader) = found {
            return scanWhileLocked(reader, of: keyspace, context, body, completion: completion)
        }
        node.reads.scan(
            found, of: keyspace, for: context, isWanted: { !context.isCancelled }, body,
            completion: completion)
    }

    package func beginRound(of keyspace: KeyspaceID, among rounds: SharedRounds) {
        if !keyspace.isShard { node.reads.beginRound(of: keyspace, among: rounds) }
    }

    package func attemptInMemory(_ body: () -> Bool) -> Bool { node.reads.attemptInMemory(body) }

    package func failed(_ failure: RecordReadFailure, of reader: RecordReader) -> NodeError {
        node.reads.failed(failure, of: reader)
    }

    // MARK: Leases

    package func keepAlive(
        _ lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<Int64?, NodeError>) -> Void
    ) {
        ask(.keepAlive, lease, context) { result in
            completion(
                result.map { outcome -> Int64? in
                    switch outcome {
                    case .renewed(let seconds): seconds
                    case .notFound: nil
                    case .notLeader, .left:
                        preconditionFailure("a keep-alive was answered as something else")
                    }
                })
        }
    }

    package func timeToLive(
        of lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<(left: Int64, granted: Int64)?, NodeError>) -> Void
    ) {
        ask(.timeToLive, lease, context) { result in
            completion(
                result.map { outcome -> (left: Int64, granted: Int64)? in
                    guard case .left(let seconds, let granted) = outcome else { return nil }
                    return (seconds, granted)
                })
        }
    }

    /// A keyspace that a transfer has closed keeps no time, but its leases live on at the other side.
    private func ask(
        _ question: LeaseQuestion.Kind, _ lease: LeaseID, _ context: RequestContext,
        completion: @escaping @Sendable (Result<LeaseReply.Outcome, NodeError>) -> Void
    ) {
        node.leases.ask(question, lease, in: context.located) { [node] result in
            guard case .success(.notFound) = result else { return completion(result) }
            node.reads.read(context.located, linearizable: true) { read in
                completion(
                    read.flatMap {
                        $0.transfer.phase == .serving ? result : .failure(.refused(.closed))
                    })
            }
        }
    }

    // MARK: Streams

    package func watch(
        _ subscriber: any WatchSubscriber, needsLeader: Bool, _ context: RequestContext
    ) -> any WatchSession {
        node.watching.open(context.located, needsLeader: needsLeader, subscriber: subscriber)
    }

    package func add(observer: any ChangeObserver, _ context: RequestContext) -> Bool {
        node.watching.feed.feeds.add(observer, of: context.located.group)
    }

    package func remove(observer: any ChangeObserver, _ context: RequestContext) {
        node.watching.feed.feeds.remove(observer, of: context.located.group)
    }

    package func add(stream: any RequestStream, _ context: RequestContext) -> Bool {
        node.pipelines.add(stream)
    }

    package func remove(stream: any RequestStream, _ context: RequestContext) {
        node.pipelines.remove(stream)
    }

    // MARK: Audit

    package func auditRequest(_ operation: String, _ context: RequestContext) {
        AuditLog(logger: node.context.logger).requested(
            operation, in: context.keyspace, by: context.caller)
    }

    package func auditRefusal(
        _ operation: String, because reason: String, _ context: RequestContext
    ) {
        AuditLog(logger: node.context.logger).refused(
            operation, in: context.keyspace, because: reason)
    }
}

extension NodeConfiguration {
    package var storeLimits: StoreLimits {
        StoreLimits(
            requestBytesMax: requestBytesMax, txnOperationsMax: txnOperationsMax,
            records: recordLimits, memory: processLimits.memory)
    }
}
