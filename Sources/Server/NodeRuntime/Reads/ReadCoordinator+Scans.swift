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
    private let deadline: UInt64
    private let waitedBefore = DiskWaits.nanoseconds
    private let slowReads: Slots
    private let slot = Mutex<Slots.Slot?>(nil)

    init(nanoseconds: UInt64, slowReads: Slots) {
        deadline = monotonicNanoseconds() + nanoseconds
        self.slowReads = slowReads
    }

    /// On the thread that made it.
    var isLeft: Bool {
        let now = monotonicNanoseconds()
        if now < deadline { return true }
        guard now + waitedBefore < deadline + DiskWaits.nanoseconds else { return false }
        return slot.withLock { slot in
            slot = slot ?? slowReads.take()
            return slot != nil
        }
    }

    func end() { slot.withLock { $0 = nil } }
}

/// Reads that may go through a whole keyspace, whatever they answer with. Reading threads are everybody's,
/// so they give such a read a moment. What takes longer begins anew on threads where only its like waits for it, and
/// ends when its client has gone.
extension ReadCoordinator {
    /// On a reading thread, or on an event loop with a brief reader.
    ///
    /// - Parameters:
    ///   - isWanted: whether its client is still there. Asked from any thread.
    ///   - completion: called once, from any thread.
    func scan<Value: Sendable>(
        _ found: Result<RecordReader, NodeError>, of keyspace: KeyspaceID,
        isWanted: @escaping @Sendable () -> Bool,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value,
        completion: @escaping @Sendable (Result<Value, NodeError>) -> Void
    ) {
        if case .success(let reader) = found, reader.isBrief {
            if !reader.needsReadThread, let result = attemptOnLoop(reader, body) {
                return completion(result)
            }
            return moveToPool(reader) {
                self.scan($0, of: keyspace, isWanted: isWanted, body, completion: completion)
            }
        }
        let budget = ReadBudget(
            nanoseconds: context.configuration.scanNanoseconds, slowReads: slowReads)
        let first = attempt(found, while: { budget.isLeft && isWanted() }, body)
        budget.end()
        if let first { return completion(first) }
        guard isWanted() else { return completion(.failure(.readTimedOut)) }
        // What is applied here by now holds all that the read had to see.
        let waiter = ReadWaiter(deadline: context.requestDeadline, asked: enduringNanoseconds()) {
            completion(self.attempt($0, while: isWanted, body) ?? .failure(.readTimedOut))
        }
        let work = ReadWork(group: keyspace.group, waiters: [waiter])
        if !mailboxes.scans.post(work) { waiter.run(.failure(.overloaded)) }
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
