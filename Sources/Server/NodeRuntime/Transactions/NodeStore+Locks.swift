import Coordination
import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// Requests for a shard or partition, which may meet the locks of a prepared transaction. Each waits and is repeated,
/// and at its deadline fails as `locked`, without effect.
extension NodeStore {
    /// Before the client's deadline, whose expiry would look like an unknown outcome.
    private func lockDeadline(_ context: RequestContext) -> ContinuousClock.Instant {
        let left = context.deadline.map { Duration.nanoseconds(($0 - .now()).nanoseconds) }
        let timeout = node.context.requestTimeout
        return .now + min(timeout, left.map { $0 - min($0 / 4, .milliseconds(500)) } ?? timeout)
    }

    /// - Returns: the completion for a proposal of `body`.
    func repeatingWhileLocked(
        _ body: Command.Body, in keyspace: KeyspaceID, _ context: RequestContext,
        _ completion: @escaping ProposalCompletion
    ) -> ProposalCompletion {
        guard keyspace.isShard else { return completion }
        // It has come through `serve`.
        if case .transaction = body { return completion }
        let (deadline, asked) = (lockDeadline(context), enduringNanoseconds())
        return { [self] result in
            guard let holder = result.lockHolder else { return completion(result) }
            Task {
                var last = result
                await node.locks.turns.repeatWrite(
                    LockRequest(.random(at: clockMicroseconds), writing: body), refusedBy: holder,
                    at: QueuedReplica(store: self, group: keyspace), atMost: deadline - .now
                ) {
                    guard isWanted(context, in: keyspace, from: asked) else { return nil }
                    last = await withCheckedContinuation { done in
                        node.proposer.submit(body, to: keyspace, by: actor(of: context)) {
                            done.resume(returning: $0)
                        }
                    }
                    return last.lockHolder
                }
                completion(last.lockHolder.map { .failure(.refused(.locked(by: $0))) } ?? last)
            }
        }
    }

    package func serve(
        _ request: TransactionRequest, in group: KeyspaceID,
        propose: @escaping TransactionProposer,
        completion: @escaping @Sendable (TransactionResponse) -> Void
    ) {
        node.locks.turns.serve(
            request, at: QueuedReplica(store: self, group: group), propose: propose,
            completion: completion)
    }

    private func isWanted(_ context: RequestContext, in keyspace: KeyspaceID, from asked: UInt64)
        -> Bool
    {
        !context.isCancelled && !node.context.stores.isReplaced(keyspace.group, since: asked)
    }

    /// - Returns: whether to repeat the request.
    private func wait(
        for holder: TransactionID, in keyspace: KeyspaceID, _ context: RequestContext,
        from asked: UInt64, until deadline: ContinuousClock.Instant
    ) async -> Bool {
        await node.locks.wait(for: holder, in: keyspace.group, until: deadline)
            && isWanted(context, in: keyspace, from: asked)
    }

    /// A linearizable read that is refused by prepared writes, or a read at the request's moment.
    func readGuarded(
        _ shard: KeyspaceID, _ context: RequestContext, run: @escaping ReadCompletion
    ) {
        // A replica that has passed the moment, and has no locks, has all its versions.
        var isComplete = false
        if let moment = context.moment,
            let status = node.context.stores[shard.group]?.transactionStatus
        {
            isComplete =
                status.isServing && status.closedThrough >= moment && status.prepared.isEmpty
        }
        node.reads.read(shard, linearizable: !isComplete, on: context.readLoop) { [self] found in
            guard case .success(var reader) = found else { return run(found) }
            reader.meetsPreparedWrites = !context.readsWhileClosed
            guard let moment = context.moment else { return run(.success(reader)) }
            // The moment may be of the shards that have replaced this one.
            guard reader.transfer.phase == .serving else { return run(.failure(.refused(.closed))) }
            do throws(RecordReadFailure) {
                run(.success(try reader.at(moment: moment, revision: context.momentRevision)))
            } catch {
                run(.failure(failed(error, of: reader)))
            }
        }
    }

    func scanWhileLocked<Value: Sendable>(
        _ first: RecordReader, of shard: KeyspaceID, _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        let read = Mutex(LockedRead(first: first, isOfOneKey: context.readsOneKey))
        let (deadline, asked) = (lockDeadline(context), enduringNanoseconds())
        @Sendable func attempt(_ found: Result<RecordReader, NodeError>, hasWaited: Bool) {
            @Sendable func run(_ reader: RecordReader) throws(RecordReadFailure) -> Value {
                let view = try read.withLock { read throws(RecordReadFailure) in
                    try read.view(of: reader, hasWaited: hasWaited)
                }
                return try body(view)
            }
            node.reads.scan(found, of: shard, for: context, isWanted: { !context.isCancelled }, run)
            {
                [self] result in
                guard case .failure(.refused(.locked(let holder))) = result else {
                    return completion(result)
                }
                Task { @Sendable in
                    guard await wait(for: holder, in: shard, context, from: asked, until: deadline)
                    else { return completion(result) }
                    // This replica has at least the state of the first attempt.
                    node.reads.read(shard, linearizable: false) { attempt($0, hasWaited: true) }
                }
            }
        }
        attempt(.success(first), hasWaited: false)
    }
}

extension Result<CommandOutcome, NodeError> {
    fileprivate var lockHolder: TransactionID? {
        guard case .success(let outcome) = self, case .failure(.locked(let holder)) = outcome.result
        else { return nil }
        return holder
    }
}

extension Node {
    /// This member's replicas that have prepared transactions or decisions. It reads no disk.
    package var unsettledGroups: [KeyspaceID: TransactionStatus] {
        var found: [KeyspaceID: TransactionStatus] = [:]
        for store in context.stores.shards {
            let status = store.transactionStatus
            if !status.isSettled, store.trust == .trusted { found[store.keyspace] = status }
        }
        return found
    }
}
