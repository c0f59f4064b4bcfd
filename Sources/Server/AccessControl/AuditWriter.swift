import AccessModel
import AuditTrail
import Cryptography
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization

/// Appends this member's entries to the cluster's audit log, which is one hash chain in group 0 (decision 0035).
package final class AuditWriter: Sendable {
    /// The longest that an entry waits for others to share its block.
    private static let batchingDelay: Duration = .milliseconds(250)
    private static let step: Duration = .milliseconds(10)
    private static let durableTimeout: Duration = .seconds(5)

    private struct State {
        var queue = AuditQueue()
        /// A caller waits for the entries through this position.
        var awaitedThrough: UInt64 = 0
    }

    let writeFailures = Atomic(0)
    private let store: any Store
    private let logger: Logger
    private let state = Mutex(State())
    private let wakeups = AsyncStream.makeStream(
        of: Void.self, bufferingPolicy: .bufferingNewest(1))

    init(store: any Store, logger: Logger) {
        self.store = store
        self.logger = logger
    }

    var isFull: Bool { state.withLock(\.queue.isFull) }
    var queuedBytes: Int { state.withLock(\.queue.bytes) }

    /// Queues the entry even if the queue is full: check `isFull` before doing what it records.
    package func append(_ entry: AuditEntry) { enqueue(entry) { $0.append($1) } }

    func append(denial entry: AuditEntry) { enqueue(entry) { $0.append(denial: $1) } }

    /// Returns true once a quorum has the entry. After false it is still queued.
    package func appendDurably(_ entry: AuditEntry) async -> Bool {
        append(entry)
        return await flush(within: Self.durableTimeout)
    }

    func flush(within limit: Duration) async -> Bool {
        let through = state.withLock { state in
            state.awaitedThrough = state.queue.queuedThrough
            return state.awaitedThrough
        }
        let deadline = ContinuousClock.now + limit
        while state.withLock({ $0.queue.writtenThrough < through }) {
            guard ContinuousClock.now < deadline, (try? await Task.sleep(for: Self.step)) != nil
            else { return false }
        }
        return true
    }

    private func enqueue(_ entry: AuditEntry, _ add: (inout AuditQueue, AuditEntry) -> Void) {
        var entry = entry
        entry.time = UTCTime(microseconds: store.clockMicroseconds)
        let wasEmpty = state.withLock { state in
            let wasEmpty = state.queue.isEmpty
            add(&state.queue, entry)
            return wasEmpty
        }
        if wasEmpty { wakeups.continuation.yield() }
    }

    /// Until the task is cancelled.
    func run() async {
        for await _ in wakeups.stream {
            while !Task.isCancelled, !state.withLock(\.queue.isEmpty) {
                let due = ContinuousClock.now + Self.batchingDelay
                while ContinuousClock.now < due, !isUrgent,
                    (try? await Task.sleep(for: Self.step)) != nil
                {}
                guard let batch = state.withLock({ $0.queue.take() }) else { break }
                guard await write(batch) else { return }
                state.withLock { $0.queue.written(batch) }
            }
        }
    }

    private var isUrgent: Bool {
        state.withLock { $0.queue.hasFullBlock || $0.awaitedThrough > $0.queue.writtenThrough }
    }

    /// Appends the batch exactly once. An attempt is conditional on the head that it saw, so after an unknown outcome
    /// it is repeated unchanged until its sequence number is known to be taken.
    ///
    /// - Returns: false if the task was cancelled.
    private func write(_ batch: AuditQueue.Batch) async -> Bool {
        var attempt: (block: AuditBlock, conditions: [Compare])?
        var failures = 0
        while !Task.isCancelled {
            do {
                if let (block, conditions) = attempt {
                    if try await commit(block, if: conditions) { return true }
                    attempt = nil
                }
                let signing = try await ClusterKey.audit.current(
                    .probe(linearizable: false), in: store)
                let records = try await AuditRecords.read(.probe(linearizable: false), from: store)
                let block = try AuditBlock(
                    entries: batch.writer.bytes, count: batch.count, after: records.head,
                    cluster: store.cluster.rawValue, member: store.member.rawValue,
                    key: try signing.key())
                let unchanged = Compare(
                    range: .key(AuditRecords.headKey), relation: .equal,
                    target: .modRevision(records.headRevision))
                attempt = (block, [unchanged, signing.isCurrent])
            } catch {
                failures += 1
                writeFailures.wrappingAdd(1, ordering: .relaxed)
                if failures == 3 {
                    logger.error("the audit log cannot be written", metadata: ["cause": "\(error)"])
                }
                try? await Task.sleep(for: .milliseconds(100))
            }
        }
        return false
    }

    /// - Returns: false if another member's block has the sequence number, or the key has been rotated.
    private func commit(_ block: AuditBlock, if conditions: [Compare]) async throws(NodeError)
        -> Bool
    {
        let (key, value) = (AuditRecords.key(ofBlock: block.checkpoint.sequence), block.encoded)
        let puts = [
            PutRequest(key: key, value: value),
            PutRequest(key: AuditRecords.headKey, value: block.checkpoint.encoded),
        ]
        if try await store.commit(
            TxnRequest(compares: conditions, success: puts.map(Operation.put)))
        {
            return true
        }
        // This member has applied the failed transaction, and so the block that won.
        return try await store.systemRead(.probe(linearizable: false)) {
            reader throws(RecordReadFailure) in
            try reader.record(key)?.value == value
        }
    }
}
