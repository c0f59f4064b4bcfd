import AccessControl
import AccessModel
import FHIRDatabase
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// Writes replayed transactions to a key-value keyspace.
struct KeyValueReplay: ReplayTarget {
    /// Without access control.
    let store: any Store
    let access: AccessController
    /// Its actor is the operator.
    let context: RequestContext
    /// nil if all keys are in the context's group.
    let shards: ReplayedShards?

    var holdsResources: Bool { false }

    func footprint(of transaction: ReplayedTransaction) -> ReplayOrder.Footprint {
        ReplayOrder.Footprint(written: transaction.changes.map(\.key))
    }

    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack]) async throws -> [KeyProbe
        .State]
    {
        if let shards { return try await shards.states(of: probes, attacks) }
        return try await store.states(of: probes, attacks, context)
    }

    func found(_ changes: [Probed]) {}

    func write(_ missing: [Probed], of transaction: ReplayedTransaction) async throws
        -> ReplayOutcome?
    {
        if let odd = missing.first(where: {
            !isWritable($0.change.after, isTrusted: transaction.isTrusted)
        }) {
            return .setAside("no client could make this change to \(odd.change.name)")
        }
        let writes: [RecordWrite] = missing.map { change, state in
            let record = change.after.content
            return RecordWrite(
                key: change.key,
                change: record.map {
                    .put(value: $0.value, contentType: $0.contentType, terms: $0.terms)
                } ?? .delete,
                conditions: [.modRevision(state.revision)], checksum: record?.checksum)
        }
        func authored(_ part: RecordBatch) -> RequestContext {
            var (authored, keys) = (context, Set(part.writes.map(\.key)))
            authored.actor =
                transaction.authorship(of: missing.map(\.change).filter { keys.contains($0.key) })
                .stored
            return authored
        }
        let answer: BatchAnswer
        do {
            let batch = RecordBatch(writes)
            answer =
                if let shards { try await shards.write(batch, by: authored) } else {
                    try await store.write(batch, authored(batch))
                }
        } catch let error as NodeError {
            switch error {
            case .outcomeUnknown, .zonesMissing:
                try await audit(writes, of: transaction, outcome: "unknown")
            default: break
            }
            throw error
        }
        switch answer.outcome {
        case .conflict: return nil
        case .tooLarge: return .setAside("it is too large for one log entry")
        case .written:
            try await audit(writes, of: transaction, outcome: "revision \(answer.revision)")
            return .replayed
        }
    }

    private func isWritable(_ version: RecordVersion, isTrusted: Bool) -> Bool {
        guard !version.isExpunge, !version.key.isEmpty else { return false }
        guard !isTrusted, let record = version.content else { return true }
        return record.key.count <= store.limits.requestBytesMax
            && record.value.count
                <= max(store.limits.records.valueBytesMax, store.limits.requestBytesMax)
            && record.contentType.count <= RecordLimits.contentTypeBytesMax
            && record.contentType.allSatisfy { (0x20...0x7E).contains($0) }
            && record.terms.count <= RecordLimits.termsMax
            && record.terms.allSatisfy {
                max($0.name.count, $0.value.count) <= RecordLimits.termBytesMax
            }
    }

    private func audit(
        _ writes: [RecordWrite], of transaction: ReplayedTransaction, outcome: String
    ) async throws {
        guard context.actor != nil || context.keyspace.isFHIR else { return }
        var detail = AuditDetail()
        detail[.author] = transaction.author
        var entry = AuditEntry(.write, actor: context.actor, operation: "Reconcile/Replay", context)
        (entry.keys, entry.detail, entry.outcome) = (
            writes.map { .key($0.key) }, detail.text, outcome
        )
        access.audit.append(entry)
        guard await access.audit.mayRespond() else { throw NodeError.outcomeUnknown }
    }
}

extension Store {
    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack], _ context: RequestContext)
        async throws -> [KeyProbe.State]
    {
        try await scanned(context) { reader throws(RecordReadFailure) in
            try probes.map { probe throws(RecordReadFailure) in try probe.state(in: reader, attacks)
            }
        }
    }

    func write(_ batch: RecordBatch, _ context: RequestContext) async throws(NodeError)
        -> BatchAnswer
    {
        guard takesWrites else { throw .overloaded }
        let outcome = await submit(.write(batch, nil), context)
        if case .failure(.tooLarge(_, let limit)) = outcome {
            return BatchAnswer(revision: .none, timestamp: .zero, outcome: .tooLarge(limit: limit))
        }
        guard case .write(let answer) = try outcome.get().result.mapError(NodeError.refused).get()
        else {
            preconditionFailure("a batch has another command's result")
        }
        return answer
    }
}
