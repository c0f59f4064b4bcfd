import AccessControl
import AccessModel
import FHIRDatabase
import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import StoreAPI

/// Writes replayed transactions to a key-value keyspace, or to one of its shards.
struct KeyValueReplay: ReplayTarget {
    /// Without access control.
    let store: any Store
    let access: AccessController
    /// Its actor is the operator.
    let context: RequestContext

    var holdsResources: Bool { false }

    func footprint(of transaction: ReplayedTransaction) -> ReplayOrder.Footprint {
        ReplayOrder.Footprint(written: transaction.changes.map(\.key))
    }

    func states(of probes: [KeyProbe], _ attacks: [ReplayOptions.Attack]) async throws -> [KeyProbe
        .State]
    {
        try await store.scanned(context) { reader throws(RecordReadFailure) in
            try probes.map { probe throws(RecordReadFailure) in try probe.state(in: reader, attacks)
            }
        }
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
        guard store.takesWrites else { throw NodeError.overloaded }
        var authored = context
        authored.actor = transaction.authorship.stored
        let answer: BatchAnswer
        do throws(NodeError) {
            let outcome = try await store.submit(.write(RecordBatch(writes), nil), authored).get()
            guard case .write(let given) = try outcome.result.mapError(NodeError.refused).get()
            else {
                preconditionFailure("a batch has another command's result")
            }
            answer = given
        } catch {
            switch error {
            case .tooLarge: return Self.tooLarge
            case .outcomeUnknown, .zonesMissing:
                try await audit(writes, of: transaction, outcome: "unknown")
            default: break
            }
            throw error
        }
        switch answer.outcome {
        case .conflict: return nil
        case .tooLarge: return Self.tooLarge
        case .written:
            try await audit(writes, of: transaction, outcome: "revision \(answer.revision)")
            return .replayed
        }
    }

    private static let tooLarge = ReplayOutcome.setAside("it is too large for one log entry")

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
        guard context.actor != nil else { return }
        var detail = AuditDetail()
        detail[.author] = transaction.authorship.author
        var entry = AuditEntry(.write, actor: context.actor, operation: "Reconcile/Replay", context)
        (entry.keys, entry.detail, entry.outcome) = (
            writes.map { .key($0.key) }, detail.text, outcome
        )
        access.audit.append(entry)
        guard await access.audit.mayRespond() else { throw NodeError.outcomeUnknown }
    }
}
