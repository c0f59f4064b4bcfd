import AccessModel
import AuditTrail
import Cryptography
import Logging
import Primitives
import RecordModel
import RecordStore
import StoreAPI
import Synchronization
import WireProtocol

/// Appends this member's entries to the audit log: reads and writes to its own chain in an audit group, if there is
/// one, and all others to the chain of `system` (decision 0047).
package final class AuditWriter: Sendable {
    private static let durableTimeout: Duration = .seconds(5)
    private static let retryDelay: Duration = .milliseconds(100)
    /// Longer than an election. A block that has failed for this long goes to another chain.
    private static let groupPatience: Duration = .seconds(3)
    private static let groupAvoidance: Duration = .seconds(30)

    /// The memory of the task that writes reads and writes.
    private struct Groups {
        /// This member's newest checkpoint in each, as far as it knows.
        var heads: [UInt32: Bytes] = [:]
        var avoidedUntil: [UInt32: ContinuousClock.Instant] = [:]
    }

    let writeFailures = Atomic(0)
    /// Blocks that were meant for an audit group, and went to `system`.
    let divertedBlocks = Atomic(0)
    let replicas: AuditReplicas
    let journal: AuditJournal?
    let logger: Logger
    private let cache: PolicyCache
    private let shared, own: AuditLane
    private let isStopping = Atomic(false)
    private let lastKey = Mutex<SigningKey?>(nil)
    /// The key of the last block of `system`. Each block's write compares its revision.
    private let lastStored = Mutex<ClusterKey.Stored?>(nil)
    var store: any Store { replicas.store }

    init(replicas: AuditReplicas, cache: PolicyCache, journal: AuditJournal?, logger: Logger) {
        (self.replicas, self.cache, self.journal, self.logger) = (replicas, cache, journal, logger)
        (shared, own) = (AuditLane(journal: journal?.shared), AuditLane(journal: journal?.own))
        replicas.recordRepairs { [weak self] in self?.append($0) }
    }

    var isFull: Bool { queuedBytes >= AuditQueue.bytesMax }
    var queuedBytes: Int { shared.queuedBytes + own.queuedBytes }

    /// Journals and queues the entry even if the queue is full: check `isFull` before doing what it records, and
    /// `mustWait` before responding.
    package func append(_ entry: consuming AuditEntry) { enqueue(entry, isDenial: false) }

    func append(denial entry: AuditEntry) { enqueue(entry, isDenial: true) }

    private func enqueue(_ entry: consuming AuditEntry, isDenial: Bool) {
        entry.time = UTCTime(microseconds: store.clockMicroseconds)
        let lane: AuditLane = entry.isAccess && cache.snapshot.policy.auditGroups > 0 ? own : shared
        lane.append(entry, isDenial: isDenial)
    }

    // MARK: Waiting

    /// For an entry of `system`. Returns true once a quorum has it. After false it is still queued.
    package func appendDurably(_ entry: AuditEntry) async -> Bool {
        append(entry)
        return await flush(within: Self.durableTimeout)
    }

    /// Waits for the entries of `system`.
    func flush(within limit: Duration) async -> Bool { await Self.flush(shared, within: limit) }

    /// Waits for all entries. Other members can no longer be called.
    func drain(within limit: Duration) async -> Bool {
        isStopping.store(true, ordering: .relaxed)
        shared.closeCounts()
        async let others: Bool = flush(within: limit)
        let accesses: Bool = await Self.flush(own, within: limit)
        return await others && accesses
    }

    private static func flush(_ lane: AuditLane, within limit: Duration) async -> Bool {
        await withCheckedContinuation { continuation in
            lane.whenWritten(accessesOnly: false, within: limit) {
                continuation.resume(returning: $0)
            }
        }
    }

    /// Completes with true once a quorum has the entry of every read and write so far.
    func whenAccessesAreDurable(_ completion: @escaping @Sendable (Bool) -> Void) {
        own.whenWritten(accessesOnly: true, within: Self.durableTimeout) { [shared] isWritten in
            guard isWritten else { return completion(false) }
            shared.whenWritten(accessesOnly: true, within: Self.durableTimeout, completion)
        }
    }

    /// Whether a response must wait for the entries so far: in durable mode, or if the journal has not taken one.
    package var mustWait: Bool {
        shared.hasUnjournalled.load(ordering: .relaxed)
            || own.hasUnjournalled.load(ordering: .relaxed) || cache.snapshot.policy.isAuditDurable
    }

    /// Waits as `whenAccessesAreDurable`, if `mustWait`.
    package func mayRespond() async -> Bool {
        guard mustWait else { return true }
        return await withCheckedContinuation { continuation in
            whenAccessesAreDurable { continuation.resume(returning: $0) }
        }
    }

    // MARK: Writing

    /// Until the task is cancelled.
    func run() async {
        async let others: Void = shared.run { await self.writeToSystem($0) }
        async let recovery: Void = recover()
        var groups = Groups()
        await own.run { await write($0, &groups) }
        _ = await (others, recovery)
    }

    /// If a group fails with an unknown outcome, two chains may get the batch. Readers drop the second.
    private func write(_ batch: AuditQueue.Batch, _ groups: inout Groups) async -> Bool {
        for group in usableGroups(avoiding: groups.avoidedUntil) {
            do {
                groups.heads[group] = try await write(
                    batch, to: group, after: groups.heads[group] ?? [])
                return true
            } catch {
                if Task.isCancelled { return false }
                groups.avoidedUntil[group] = .now + Self.groupAvoidance
                logger.warning(
                    "failed to append to an audit group; using another chain",
                    metadata: ["keyspace": "\(KeyspaceID(auditGroup: group))", "cause": "\(error)"])
            }
        }
        divertedBlocks.wrappingAdd(1, ordering: .relaxed)
        return await writeToSystem(batch)
    }

    /// Those with a replica here come first. Each member starts at another.
    private func usableGroups(avoiding avoided: [UInt32: ContinuousClock.Instant]) -> [UInt32] {
        let (count, now) = (cache.snapshot.policy.auditGroups, ContinuousClock.now)
        var (local, remote): ([UInt32], [UInt32]) = ([], [])
        for group in stride(from: 1, through: count, by: 1) where avoided[group] ?? now <= now {
            let keyspace = KeyspaceID(auditGroup: group)
            guard store.availability(of: keyspace)?.hasMajority == true else { continue }
            if store.location(of: keyspace) == .here {
                local.append(group)
            } else if !isStopping.load(ordering: .relaxed) {
                remote.append(group)
            }
        }
        return [local, remote].flatMap { groups -> [UInt32] in
            let first = Int(store.member.rawValue % UInt64(max(1, groups.count)))
            return Array(groups[first...] + groups[..<first])
        }
    }

    /// - Returns: the chain's new head.
    private func write(_ batch: AuditQueue.Batch, to group: UInt32, after known: Bytes) async throws
        -> Bytes
    {
        let deadline = ContinuousClock.now + Self.groupPatience
        var previous: Bytes = known
        var attempt: AuditBlock?
        while true {
            do {
                let block: AuditBlock
                if let attempt {
                    block = attempt
                } else {
                    let head = previous.isEmpty ? nil : try AuditCheckpoint(prefixOf: previous)
                    block = try self.block(of: batch, after: head, try await key(toFollow: head))
                }
                attempt = block
                guard let head = try await replicas.append(block, to: group, after: previous)
                else { return block.checkpoint.encoded }
                (previous, attempt) = (head, nil)
            } catch {
                writeFailures.wrappingAdd(1, ordering: .relaxed)
                guard .now < deadline, !isStopping.load(ordering: .relaxed),
                    EtcdError(policy: error) != .noSpace
                else { throw error }
                try await Task.sleep(for: Self.retryDelay)
            }
        }
    }

    /// The group's leader may have signed the head with a key that this member has not applied yet.
    private func key(toFollow head: AuditCheckpoint?) async throws -> SigningKey {
        let key = try signingKey(
            await ClusterKey.audit.current(.probe(linearizable: false), in: store))
        guard let head, head.signer != key.signer.description else { return key }
        return try signingKey(await ClusterKey.audit.current(.linearizable, in: store))
    }

    private func signingKey(_ stored: ClusterKey.Stored) throws -> SigningKey {
        let key: SigningKey = try stored.key(reusing: lastKey.withLock { $0 })
        lastKey.withLock { $0 = key }
        return key
    }

    /// Appends the batch exactly once. An attempt is conditional on the head that it saw, so after an unknown outcome
    /// it is repeated unchanged until its sequence number is known to be taken.
    ///
    /// - Returns: false if the task was cancelled.
    func writeToSystem(_ batch: AuditQueue.Batch) async -> Bool {
        var attempt: (block: AuditBlock, base: AuditRecords, keyIsCurrent: Compare)?
        var failures = 0
        while !Task.isCancelled {
            do {
                if let (block, base, keyIsCurrent) = attempt {
                    let other = try await AuditRecords.append(
                        block, to: .system, after: base.head?.encoded ?? [],
                        if: [keyIsCurrent], in: store)
                    if other == nil { return true }
                    attempt = nil
                    lastStored.withLock { $0 = nil }
                }
                let known: ClusterKey.Stored? = lastStored.withLock { $0 }
                let (stored, base) = try await store.systemRead(.probe(linearizable: false)) {
                    reader throws(RecordReadFailure) -> (ClusterKey.Stored?, AuditRecords) in
                    var found: ClusterKey.Stored? = known
                    if found == nil { found = try ClusterKey.audit.read(reader) }
                    return (found, try AuditRecords(.system, reader))
                }
                guard let key = stored else {
                    _ = try await ClusterKey.audit.current(.probe(linearizable: false), in: store)
                    continue
                }
                try await replicas.repair(base)
                attempt = (
                    try block(of: batch, after: base.head, try signingKey(key)), base, key.isCurrent
                )
                lastStored.withLock { $0 = key }
            } catch {
                failures += 1
                writeFailures.wrappingAdd(1, ordering: .relaxed)
                if failures == 3 {
                    logger.error("the audit log cannot be written", metadata: ["cause": "\(error)"])
                }
                try? await Task.sleep(for: Self.retryDelay)
            }
        }
        return false
    }

    private func block(
        of batch: AuditQueue.Batch, after previous: AuditCheckpoint?, _ key: SigningKey
    ) throws -> AuditBlock {
        try AuditBlock(
            entries: batch.writer.bytes, count: batch.count, after: previous,
            cluster: store.cluster.rawValue, member: store.member.rawValue, key: key)
    }
}
