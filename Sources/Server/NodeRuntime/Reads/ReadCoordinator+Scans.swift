import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import Threading

/// Reads that may go through a whole keyspace, whatever they answer with. Reading threads are few and everybody's,
/// so they give such a read a moment. What takes longer begins anew on threads where only its like waits for it, and
/// ends when its client has gone.
extension ReadCoordinator {
    /// On a reading thread.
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
        let end = monotonicNanoseconds() + configuration.scanNanoseconds
        let first = attempt(found, while: { monotonicNanoseconds() < end && isWanted() }, body)
        if let first { return completion(first) }
        guard isWanted() else { return completion(.failure(.readTimedOut)) }
        // What is applied here by now holds all that the read had to see.
        let waiter = ReadWaiter(deadline: context.requestDeadline, asked: enduringNanoseconds()) {
            completion(self.attempt($0, while: isWanted, body) ?? .failure(.readTimedOut))
        }
        let work = ReadWork(group: keyspace.group, waiters: [waiter])
        if !mailboxes.scans.post(work) { waiter.run(.failure(.overloaded)) }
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
            if goesOn() { return true }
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
