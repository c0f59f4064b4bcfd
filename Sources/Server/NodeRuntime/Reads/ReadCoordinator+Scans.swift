import Primitives
import RecordModel
import RecordStore
import RocksDBEngine
import StoreAPI
import Synchronization
import Threading

/// How long a read may stay on its read thread. Waits for the disk do not count while there are threads to spare:
/// otherwise every search with fifty uncached matches would queue for the few scan threads.
private final class ReadBudget: Sendable {
    private let start: UInt64 = monotonicNanoseconds()
    private let nanoseconds: UInt64
    private let waitedBefore = DiskWaits.nanoseconds
    private let slowReads: Slots
    private let scans: FairPool
    private let slot = Mutex<Slots.Slot?>(nil)

    init(nanoseconds: UInt64, slowReads: Slots, scans: FairPool) {
        (self.nanoseconds, self.slowReads, self.scans) = (nanoseconds, slowReads, scans)
    }

    /// On the thread that made it.
    var isLeft: Bool {
        let (now, brief) = (monotonicNanoseconds(), nanoseconds / NodeLimits.busyScanDivisor)
        if now < start + brief { return true }
        // More long reads are likely to be in the queue behind this one, and short ones behind those.
        let deadline: UInt64 = start + (scans.isBusy ? brief : nanoseconds)
        if now < deadline { return true }
        guard now + waitedBefore < deadline + DiskWaits.nanoseconds else { return false }
        return slot.withLock { slot in
            slot = slot ?? slowReads.take()
            return slot != nil
        }
    }

    func end() { slot.withLock { $0 = nil } }
}

/// A budget of processor time, so that a busy machine does not make a short read look long. A read that waits for the
/// disk may take ten times as long.
private struct Trial: Sendable {
    let nanoseconds: UInt64
    let start: UInt64 = monotonicNanoseconds()
    let workedBefore: UInt64 = threadNanoseconds()

    /// On the thread that made it.
    var isLeft: Bool {
        let elapsed: UInt64 = monotonicNanoseconds() - start
        return elapsed < nanoseconds
            || elapsed < 10 * nanoseconds && threadNanoseconds() - workedBefore < nanoseconds
    }
}

/// Reads that may go through a whole keyspace, whatever they answer with. Reading threads are everybody's,
/// so they give such a read a moment. What takes longer begins anew on threads where only its like waits for it, and
/// ends when its client has gone. While those threads are busy, it first gets a trial, so that a read of medium length
/// does not wait for long ones.
extension ReadCoordinator {
    /// On a reading thread, or on an event loop with a brief reader.
    ///
    /// - Parameters:
    ///   - request: decides its place in the queues; nil for this node's own reads.
    ///   - isWanted: whether its client is still there. Asked from any thread.
    ///   - completion: called once, from any thread.
    func scan<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, of keyspace: KeyspaceID,
        for request: RequestContext? = nil, isWanted: @escaping @Sendable () -> Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        if case .success(let reader) = found, reader.isBrief {
            if !reader.needsReadThread, let result = attemptOnLoop(reader, body) {
                return completion(result)
            }
            return moveToPool(reader) {
                self.scan(
                    $0, of: keyspace, for: request, isWanted: isWanted, body, completion: completion
                )
            }
        }
        let budget = ReadBudget(
            nanoseconds: context.configuration.scanNanoseconds, slowReads: slowReads,
            scans: mailboxes.scans)
        let first = attempt(found, while: { budget.isLeft && isWanted() }, body)
        budget.end()
        if let first { return completion(first) }
        queue(
            isTrial: mailboxes.scans.isBusy, of: keyspace, for: request, isWanted: isWanted, body,
            completion: completion)
    }

    private func queue<Value: Sendable>(
        isTrial: Bool, of keyspace: KeyspaceID, for request: RequestContext?,
        isWanted: @escaping @Sendable () -> Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        guard isWanted() else { return completion(.failure(.readTimedOut)) }
        // What is applied here by now holds all that the read had to see.
        let waiter = ReadWaiter(deadline: context.requestDeadline, asked: enduringNanoseconds()) {
            [self] found in
            guard isTrial else {
                return completion(attempt(found, while: isWanted, body) ?? .failure(.readTimedOut))
            }
            let trial = Trial(nanoseconds: 2 * context.configuration.scanNanoseconds)
            if let result = attempt(found, while: { trial.isLeft && isWanted() }, body) {
                return completion(result)
            }
            queue(
                isTrial: false, of: keyspace, for: request, isWanted: isWanted, body,
                completion: completion)
        }
        let isPosted: Bool = (isTrial ? mailboxes.trials : mailboxes.scans).post(
            ReadWork(group: keyspace.group, waiters: [waiter]), of: request?.sharingName ?? "",
            used: UInt64(clamping: request?.earlierWork ?? 0) * 1_000, deadline: waiter.deadline)
        if !isPosted { completion(.failure(.overloaded)) }
    }

    /// - Returns: nil if the read needs a read thread.
    private func attemptOnLoop<Value>(
        _ reader: RecordReader, _ body: (RecordReader) throws(RecordReadFailure) -> Value
    ) -> Result<Value, NodeError>? {
        var result: Result<Value, NodeError>?
        let isServed = attemptInMemory {
            do throws(RecordReadFailure) {
                result = .success(try body(reader))
            } catch {
                // A read thread meets any real failure of the store again, and reports it.
                guard case .refused(let refusal) = error else { return false }
                result = .failure(.refused(refusal))
            }
            return true
        }
        return isServed ? result : nil
    }

    /// See `Store.attemptInMemory`.
    func attemptInMemory(_ body: () -> Bool) -> Bool {
        var hasResult = false
        guard LoopReads.attempt({ hasResult = body() }), hasResult else { return false }
        metrics.readsOnLoop.add()
        return true
    }

    /// Keeps the reader's state, which is the one that the request was checked against.
    private func moveToPool(
        _ brief: RecordReader, run: @escaping @Sendable (Result<RecordReader, NodeError>) -> Void
    ) {
        metrics.readsMovedToPool.add()
        var reader = brief
        reader.isBrief = false
        waitingReads.withLock { $0.addContinuation() }
        let waiter = countedWaiter(on: nil, run)
        let work = ReadWork(group: reader.group, waiters: [waiter], reader: reader)
        if !mailboxes.reads.post(work) { waiter.run(.failure(.overloaded)) }
    }

    /// - Returns: nil: it was given up, since `goesOn` has said no.
    private func attempt<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, while goesOn: @escaping @Sendable () -> Bool,
        _ body: (RecordReader) throws(RecordReadFailure) -> Value
    ) -> Result<Value, NodeError>? {
        var reader: RecordReader
        switch found {
        case .success(let made): reader = made
        case .failure(let error): return .failure(error)
        }
        let isGivenUp = Atomic(false)
        reader.isAwaited = {
            if !isGivenUp.load(ordering: .relaxed), goesOn() { return true }
            isGivenUp.store(true, ordering: .relaxed)
            return false
        }
        do throws(RecordReadFailure) {
            let value = try body(reader)
            return isGivenUp.load(ordering: .relaxed) ? nil : .success(value)
        } catch {
            // Damage is damage, whoever finds it.
            if case .refused = error, isGivenUp.load(ordering: .relaxed) { return nil }
            return .failure(failed(error, of: reader))
        }
    }
}
