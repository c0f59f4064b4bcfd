import AccessControl
import AccessModel
import FHIRDatabase
import FHIRSearch
import Primitives
import RPC
import RecordModel
import RecordStore
import StoreAPI
import SwiftProtobuf
import WireProtocol

extension ReconcileService {
    var replay: RPCMethod {
        method(Spine_V1_ReplayRequest.self) { request, context in
            guard request.transactions.count <= Replayer.batchMax else {
                throw EtcdError.malformed(
                    "a call can replay at most \(Replayer.batchMax) transactions")
            }
            let decoded: [ReplayedTransaction?] = try request.transactions.map(transaction)
            let batch: [ReplayedTransaction] = decoded.compactMap(\.self)
            var options = ReplayOptions()
            options.attacks = request.attacks.map {
                ReplayOptions.Attack(
                    author: $0.actor.isEmpty ? nil : $0.actor,
                    from: UTCTime(microseconds: $0.fromUs),
                    to: UTCTime(microseconds: $0.toUs))
            }
            options.mayExpunge =
                (context.ticket as? Admission)?.principal?.privileges.duties.contains(.expunge)
                ?? true
            let (keys, last) = (batch.flatMap(\.changes).map(\.key), batch.map(\.time).max())
            let shards = shards(of: keys, context)
            if let last, let shards {
                options.forgottenThrough = try await shards.begin(through: last, for: keys)
            } else if let last {
                let ledger = ReplayLedger(store: store, context: context) {
                    try await withDatabase(context) { try await $0.compactionMark() }
                }
                options.forgottenThrough = try await ledger.begin(through: last)
            }
            let outcomes: [ReplayOutcome] =
                try await context.keyspace.isFHIR
                ? withDatabase(context) { try await $0.replay(batch, options) }
                : Replayer.run(
                    batch,
                    on: KeyValueReplay(
                        store: store, access: access, context: context, shards: shards),
                    options)
            var rest = outcomes[...]
            return Spine_V1_ReplayResponse.with { response in
                response.outcomes = decoded.map { Self.wire($0 == nil ? nil : rest.popFirst()) }
            }
        }
    }

    private func shards(of keys: [Bytes], _ context: RequestContext) -> ReplayedShards? {
        guard !context.keyspace.isFHIR, let map = store.shards(of: context.keyspace),
            keys.contains(where: { map.keyspace.shard(map.shard(of: $0).number) != context.located }
            )
        else { return nil }
        return ReplayedShards(map: map, store: store, connections: connections)
    }

    private func transaction(_ wire: Spine_V1_ReplayRequest.Transaction) throws
        -> ReplayedTransaction?
    {
        let changes: [ReplayedTransaction.Change] = try wire.changes.map { change in
            let (before, after) = try (
                VersionRow.decodeAll(Bytes(change.before)),
                VersionRow.decodeAll(Bytes(change.after))
            )
            guard before.count <= 1, after.count == 1 else {
                throw EtcdError.malformed(
                    "a change has one new version, and at most one that it replaced")
            }
            return ReplayedTransaction.Change(before: before.first, after: after[0])
        }
        return ReplayedTransaction(
            changes, rules.terms, isTrusted: wire.trusted,
            doubtfulReferences: Set(
                wire.doubtfulReferences.compactMap { ReplayedRecords.Reference(Bytes($0)) }))
    }

    private static func wire(_ outcome: ReplayOutcome?) -> Spine_V1_ReplayResponse.Outcome {
        .with { wire in
            switch outcome {
            case .replayed: wire.kind = .replayed
            case .present: wire.kind = .present
            // The reason tells it from a transaction whose own writes are there.
            case .redundant: (wire.kind, wire.reason) = (.present, "its result was already there")
            case .setAside(let reason): wire.reason = String(reason.prefix(1_000))
            case nil: wire.reason = "no single transaction can make its changes"
            }
        }
    }
}

extension Store {
    /// A linearizable scan.
    func scanned<Value: Sendable>(
        _ context: RequestContext,
        _ body: @escaping @Sendable (RecordReader) throws(RecordReadFailure) -> Value
    ) async throws(NodeError) -> Value {
        let result: Result<Value, NodeError> = await withCheckedContinuation { continuation in
            scan(mode: .linearizable, context, body) { continuation.resume(returning: $0) }
        }
        return try result.get()
    }
}
