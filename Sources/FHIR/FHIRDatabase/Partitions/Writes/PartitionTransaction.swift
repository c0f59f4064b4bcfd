import Coordination
import FHIRSearch
import Primitives
import RecordModel
import Synchronization
import Threading
import Transactions

/// A `WriteSet` divided among partitions. One part is an ordinary log entry, and several take a two-phase commit.
///
/// A partition that only has conditions takes read locks.
///
/// Invariants:
/// 1. Each deletion and resource is in exactly one part, and keeps its order there. `combined` relies on that order.
/// 2. Each partition that a guard has read has a part, with that guard.
struct PartitionTransaction: Sendable {
    private let writes: WriteSet
    private let placement: WritePlacement
    private let db: Database
    private let base: String
    private let subscriptionStarts: [Revision]
    private var parts: [Int: WriteSet] = [:]
    /// The deletions and puts of holds and marks.
    private var holdChanges: [Int: [Operation]] = [:]

    init(
        _ writes: WriteSet, _ placement: WritePlacement, _ db: Database, base: String,
        subscriptionStarts: [Revision]
    ) {
        (self.writes, self.placement, self.db) = (writes, placement, db)
        (self.base, self.subscriptionStarts) = (base, subscriptionStarts)
        var empty = WriteSet()
        (empty.isRevert, empty.liftsHoldsOf) = (writes.isRevert, writes.liftsHoldsOf)
        let place = placement.partition(of:)
        parts[placement.main] = empty
        for key in writes.deletions { parts[place(key), default: empty].deletions.append(key) }
        for resource in writes.resources {
            parts[place(resource.key), default: empty].resources.append(resource)
        }
        for put in writes.records { parts[place(put.key), default: empty].records.append(put) }
        for compare in writes.allCompares {
            parts[place(compare.range.lower), default: empty].compares.append(compare)
        }
        for criteria in writes.guards {
            for (partition, own) in criteria.byPartition {
                parts[partition, default: empty].guards.append(own)
                parts[partition]?.compares += criteria.directory.map {
                    Compare(range: $0, relation: .less, target: .modRevision(own.since.next))
                }
            }
        }
        for partition in writes.readNeeds?.partitions ?? [] {
            parts[partition] = parts[partition] ?? empty
        }
        writes.uniqueFence?.add(to: &parts, of: db.layout.all, empty: empty)
        for (held, deletion) in writes.liftedHolds {
            let partition = db.layout.partition(holding: held, writtenIn: place(held))
            parts[partition] = parts[partition] ?? empty
            holdChanges[partition, default: []].append(deletion)
        }
        for (partition, put) in writes.separationPuts(in: db.layout) {
            parts[partition] = parts[partition] ?? empty
            holdChanges[partition, default: []].append(put)
        }
        precondition(partsHoldAllWrites, "the parts of a transaction differ from its writes")
        precondition(
            writes.guards.isEmpty || partsHoldAllGuards, "the parts of a transaction lack a guard")
    }

    private var partsHoldAllWrites: Bool {
        if parts.count == 1, let only = parts[placement.main] {
            return only.deletions == writes.deletions
                && only.resources.count == writes.resources.count
        }
        let keys: [Bytes] = writes.deletions + writes.resources.map(\.key)
        let placed: [Int: [Bytes]] = parts.mapValues { $0.deletions + $0.resources.map(\.key) }
        return placed.filter { !$0.value.isEmpty }
            == Dictionary(grouping: keys, by: placement.partition(of:))
    }

    private var partsHoldAllGuards: Bool {
        let read: [Int] = writes.guards.flatMap(\.byPartition.keys)
        return Dictionary(grouping: read) { $0 }.allSatisfy {
            parts[$0.key]?.guards.count == $0.value.count
        }
    }

    /// - Returns: nil if it must be repeated.
    func run() async throws -> AppliedTxn? {
        guard var applied = try await commit() else { return nil }
        if !applied.result.succeeded, let fence = writes.uniqueFence {
            applied.hadOldParameters = try await fence.hasStopped(parts, db)
        }
        return applied
    }

    private func commit() async throws -> AppliedTxn? {
        guard parts.count > 1 else {
            var applied = try await db.call(call(for: placement.main), in: placement.main)
            applied.parts = AppliedParts([placement.main])
            return applied
        }
        let references = try await VersionReferences(parts, placement, db)
        let decider =
            references.decider ?? parts.max { $0.value.weight < $1.value.weight }?.key
            ?? placement.main
        // A write to one of them during the commit could be ordered by its clock, on either side of the reads that follow.
        let pausesAll: Bool = writes.readNeeds?.partitions.count ?? 0 > 1
        let transport = PartTransport(db, try db.partitioned.groups, authors: writes.authors) {
            partition throws(FHIRFailure) in
            var own = call(for: partition, versions: try await references.versions(for: partition))
            own.txn.guards += references.guards(in: partition)
            if pausesAll, partition != decider {
                own.txn.guards.append(
                    QueryGuard(RevisionLock.clauses, since: RevisionLock.anyRevision))
            }
            own.txn.success += references.notes(in: partition).map { .put($0) }
            own.txn.failure = [WriteSet.probe]
            return own
        }
        let placeholders = parts.keys.map {
            (UInt32($0), TransactionPart.txn(TxnRequest(success: [])))
        }
        let commit = TwoPhaseCommit(
            Dictionary(uniqueKeysWithValues: placeholders), decider: UInt32(decider),
            id: .random(at: wallClockMicroseconds()))
        switch await transport.run(commit) {
        case .committed(let time, let applied): return try combined(applied, at: time, references)
        case .failed(let results):
            var failed = AppliedTxn.unsent
            failed.result.results = results.values.flatMap(\.operations)
            guard failed.result.results.isEmpty else { return failed }
            return try await references.wereOvertaken(in: results.keys.map { Int($0) })
                ? nil : failed
        case .refused(let refusal, _): throw FHIRFailure(.refused(refusal))
        case .unavailable(let partition):
            throw transport.failures.withLock { $0[partition] }
                ?? .unavailable(
                    partition: partition, of: db.settings.mount, "it did not respond in time")
        case .unknown, .repeated: throw Self.unknown
        }
    }

    private static let unknown = FHIRFailure(
        .outcomeUnknown(
            reason: "a partition did not respond; all of the transaction is applied, or none"))

    private func call(for partition: Int, versions: [Bytes: Revision] = [:]) -> WriteCall {
        var part = parts[partition] ?? WriteSet()
        if !versions.isEmpty { part.resources.fillVersions { _ in versions } }
        var call = part.call(db, base: base, subscriptionStarts: subscriptionStarts)
        call.txn.success += holdChanges[partition] ?? []
        return call
    }

    private func combined(
        _ applied: [UInt32: TwoPhaseCommit.Applied], at time: HybridTimestamp,
        _ references: VersionReferences
    )
        throws -> AppliedTxn
    {
        var whole = AppliedTxn(
            revision: applied[UInt32(placement.main)]?.revision ?? .none, timestamp: time,
            result: TxnResult(succeeded: true, results: []))
        var results = applied.mapValues { $0.result.operations[...] }
        var (revisions, stored): ([Bytes: Revision], [Bytes: [Bytes: Revision]]) = ([:], [:])
        for key in writes.deletions + writes.resources.map(\.key) {
            let partition = UInt32(placement.partition(of: key))
            guard let result = results[partition]?.popFirst() else { throw Self.unknown }
            whole.result.results.append(result)
            revisions[key] = applied[partition]?.revision
            stored[key] = references.lastVersions(for: Int(partition))
        }
        whole.parts = AppliedParts(Set(parts.keys), revisions: revisions, references: stored)
        if let first = writes.resources.first { whole.revision = whole.revision(of: first.key) }
        return whole
    }
}

extension WriteSet {
    fileprivate var weight: Int { 2 * resources.count + deletions.count + records.count }
}

extension PartResult {
    fileprivate var operations: [OperationResult] {
        if case .txn(let result) = self { result.results } else { [] }
    }
}
