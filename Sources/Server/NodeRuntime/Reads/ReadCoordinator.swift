import Consensus
import MultiRaft
import NIOCore
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// Admits reads, obtains read indexes for them, and runs them on the read, scan and feed threads.
final class ReadCoordinator: NodeComponent {
    let context: NodeContext
    /// Reads in flight, from clients and from this node.
    let waitingReads = Mutex(Backlog())
    /// Read threads that reads may keep beyond `scanNanoseconds` because the disk is slow.
    let slowReads: Slots
    private let stateGuard: StateGuard

    init(_ context: NodeContext, stateGuard: StateGuard) {
        self.context = context
        self.stateGuard = stateGuard
        slowReads = Slots(context.configuration.pools.read * 3 / 4)
    }

    func start(in threads: ThreadGroup) {
        for pool in [mailboxes.trials, mailboxes.scans] {
            pool.start(in: threads) { [stores, stateGuard] in $0.serve(0, from: stores, stateGuard)
            }
        }
        for pool in [mailboxes.reads, mailboxes.feeds] {
            pool.start(in: threads) { [stores, stateGuard] in $0.serve($1, from: stores, stateGuard)
            }
        }
    }

    func close() {
        context.loopReads.close()
        for pool in [mailboxes.reads, mailboxes.feeds] { pool.close() }
        for pool in [mailboxes.trials, mailboxes.scans] { pool.close() }
    }

    /// False while clients' reads of records are refused as overload (docs/operations/overload.md).
    var takesReads: Bool { waitingReads.withLock { $0.hasRoom } }

    /// Reads the keyspace; `run` is called once on a thread that may wait for the disk.
    ///
    /// - Parameters:
    ///   - linearizable: false reads what this node has applied, without asking anybody.
    ///   - isProbe: only asks whether this member is ready, which is no reason for it to hurry (`Replays`).
    ///   - loop: `run` may be called there instead, with a brief reader.
    ///   - atOnce: as `RequestContext.mayCompleteAtOnce`.
    ///   - rounds: a linearizable read uses their round of the keyspace, or begins it.
    func read(
        _ keyspace: KeyspaceID, linearizable: Bool, isProbe: Bool = false,
        on loop: (any EventLoop)? = nil, atOnce: Bool = false, sharing rounds: SharedRounds? = nil,
        run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) {
        guard !context.isStopping else { return run(.failure(.stopping)) }
        // It would wait for the state that is to come.
        guard stores[keyspace.group]?.trust == .trusted else { return run(.failure(.untrusted)) }
        if linearizable, context.conditions.isPaused(keyspace.group) {
            return run(.failure(.noLeader))
        }
        waitingReads.withLock { $0.add() }
        let group: GroupID = keyspace.group
        var waiter: ReadWaiter = countedWaiter(on: loop, run)
        guard linearizable else { return context.loopReads.post(waiter, of: group, atOnce: atOnce) }
        if let rounds {
            let own: ReadWaiter = waiter
            let step: SharedRounds.Step = rounds.join(group) { [self] outcome in
                serve(own, of: group, after: outcome, atOnce: false)
            }
            switch step {
            case .wait: return
            case .ended(let outcome): return serve(own, of: group, after: outcome, atOnce: atOnce)
            case .begin:
                waiter.run = { result in
                    rounds.finish(group, result.map { _ in own.asked })
                    own.run(result)
                }
            }
        }
        if !isProbe { board.requested(group) }
        if !mailboxes.turns.post(.read(group, waiter)) { waiter.run(.failure(.overloaded)) }
    }

    /// See `Store.beginRound`. The end of the round wakes no thread unless a read waits for it.
    func beginRound(of keyspace: KeyspaceID, among rounds: SharedRounds) {
        let group: GroupID = keyspace.group
        guard !context.conditions.isPaused(group) else { return }
        let step: SharedRounds.Step = rounds.join(group) { _ in }
        guard case .begin = step else { return }
        board.requested(group)
        let asked: UInt64 = enduringNanoseconds()
        confirm(keyspace) { result in rounds.finish(group, result.map { _ in asked }) }
    }

    /// For a read whose round another has begun.
    private func serve(
        _ given: ReadWaiter, of group: GroupID, after round: SharedRounds.Outcome, atOnce: Bool
    ) {
        switch round {
        case .failure(let error): given.run(.failure(error))
        case .success(let asked):
            // The round says nothing of a replica that has taken the place of that one.
            var waiter: ReadWaiter = given
            waiter.asked = asked
            context.loopReads.post(waiter, of: group, atOnce: atOnce)
        }
    }

    /// A waiter that leaves `waitingReads` once it has run.
    func countedWaiter(
        on loop: (any EventLoop)?,
        _ run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) -> ReadWaiter {
        metrics.readsBegun.add()
        let asked = enduringNanoseconds()
        return ReadWaiter(deadline: asked + context.requestNanoseconds, asked: asked, loop: loop) {
            [self] result in
            run(result)
            let now: UInt64? = if case .success = result { monotonicNanoseconds() } else { nil }
            waitingReads.withLock { $0.remove(answeredAt: now) }
        }
    }

    /// The term of the entry applied last, once a linearizable read could be served; `run` is called
    /// once, from any thread, and must not block.
    func confirm(
        _ keyspace: KeyspaceID, run: @escaping @Sendable (Result<Term, NodeError>) -> Void
    ) {
        guard !context.isStopping else { return run(.failure(.stopping)) }
        guard let store = stores[keyspace.group], store.trust == .trusted else {
            return run(.failure(.untrusted))
        }
        let waiter = ConfirmWaiter(deadline: context.requestDeadline) {
            run($0.map { store.appliedTerm })
        }
        if !mailboxes.turns.post(.confirm(keyspace.group, waiter)) { run(.failure(.overloaded)) }
    }

    /// As `confirm`, for one of the groups without records.
    ///
    /// - Parameter number: below `NodeConfiguration.idleGroups`.
    func confirmIdle(
        _ number: UInt32, run: @escaping @Sendable (Result<Void, NodeError>) -> Void
    ) {
        let group = GroupID(GroupSetup.firstIdleGroup + number)
        let waiter = ConfirmWaiter(deadline: context.requestDeadline, run: run)
        if !mailboxes.turns.post(.confirm(group, waiter)) { run(.failure(.overloaded)) }
    }

    /// The value that `body` computes on a reading thread.
    func read<Value: Sendable>(
        _ keyspace: KeyspaceID, linearizable: Bool = true, isProbe: Bool = false,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async -> Result<Value, NodeError> {
        await withCheckedContinuation { continuation in
            read(keyspace, linearizable: linearizable, isProbe: isProbe) { result in
                continuation.resume(
                    returning: result.flatMap { reader in
                        do throws(RecordReadFailure) {
                            return .success(try body(reader))
                        } catch {
                            return .failure(self.failed(error, of: reader))
                        }
                    })
            }
        }
    }

    /// Reads the keyspace for a client; `run` is called once on a thread that may wait for the disk, with
    /// the staleness that the read got, where it is known.
    ///
    /// A read whose bound the state meets is answered without asking anybody. The others are
    /// linearizable: those that come together share one round, which makes the state fresh again for
    /// all that follow.
    func read(
        _ keyspace: KeyspaceID, _ consistency: ReadConsistency, on loop: (any EventLoop)? = nil,
        run: @escaping @Sendable (Result<(RecordReader, staleness: Duration?), NodeError>) -> Void
    ) {
        guard takesReads else { return run(.failure(.overloaded)) }
        let staleness = board.freshness.staleness(of: keyspace.group, now: enduringNanoseconds())
        let isLocal: Bool =
            switch consistency {
            case .linearizable: false
            case .within(let bound): staleness.map { $0 <= bound } ?? false
            case .applied: true
            }
        read(keyspace, linearizable: !isLocal, on: loop) { result in
            run(result.map { ($0, staleness: isLocal ? staleness : .zero) })
        }
    }

    /// Reads where the keyspace has reached the revision: what this node has applied, if it has come so
    /// far, since a past revision is the same everywhere; else a linearizable read, which sees all
    /// revisions that anybody has been told of. If a transfer has closed the keyspace before that revision, its other
    /// side may have it, and the read is refused as `closed`.
    func read(
        _ keyspace: KeyspaceID, reaching revision: Revision,
        run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) {
        let hasReached = (stores[keyspace.group]?.revision ?? .none) >= revision
        read(keyspace, linearizable: !hasReached) { found in
            guard case .success(let reader) = found, reader.revision < revision,
                reader.transfer.phase != .serving
            else { return run(found) }
            run(.failure(.refused(.closed)))
        }
    }

    /// Reads what this node has applied; `run` is called once, from any thread.
    ///
    /// A feed that is far behind reads without a pause, and after a start of its node every feed may be: they have
    /// threads of their own, so that only their like waits for them.
    func readForFeed(
        of keyspace: KeyspaceID,
        run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) {
        // However long its turn takes to come, its client waits for it.
        let waiter = ReadWaiter(deadline: .max, asked: enduringNanoseconds(), run: run)
        let work = ReadWork(group: keyspace.group, waiters: [waiter])
        if !mailboxes.feeds.post(work) { run(.failure(.overloaded)) }
    }

    /// What a read that gave no answer means for its client. When it is this node's data that cannot
    /// be trusted, another member's take their place, or the node stops.
    func failed(_ failure: RecordReadFailure, of reader: RecordReader) -> NodeError {
        switch failure {
        case .refused(let refusal): return .refused(refusal)
        case .store(let error):
            return stateGuard.failed(
                error, in: reader.group, of: reader.generation, "the state cannot be read")
                ? .untrusted : .storage("\(error)")
        }
    }
}
