import Primitives
import RecordModel
import SwiftProtobuf
import WireProtocol

extension ShardedCall {
    /// Gives each shard its transactions. A shard repeats none, so all start again if one has moved.
    func replay(_ request: Spine_V1_ReplayRequest) async throws -> Spine_V1_ReplayResponse {
        let keys: [[Bytes]] = try request.transactions.map { transaction in
            try transaction.changes.map { change in
                var row = Bytes(change.after)[...]
                do { return Bytes(try RowView(taking: &row).key) } catch {
                    throw EtcdError.malformed("a change has no valid version: \(error)")
                }
            }
        }
        return try await retrying { map in
            let first = map.shard(of: keys.first?.first ?? [])
            let owners = keys.map { Set($0.map { map.shard(of: $0).number }) }
            // One member must keep the order around a transaction across shards. It also checks the caller of an empty batch.
            guard !keys.isEmpty, owners.allSatisfy({ $0.count == 1 }) else {
                return try await send(MethodPath.Reconcile.replay, request, to: first)
            }
            let parts = Dictionary(grouping: keys.indices) { owners[$0].first }
            var response = Spine_V1_ReplayResponse()
            response.outcomes = keys.map { _ in .init() }
            try await withThrowingTaskGroup(of: ([Int], Spine_V1_ReplayResponse).self) { group in
                for shard in map.shards {
                    guard let indices = parts[shard.number] else { continue }
                    group.addTask {
                        var part = request
                        part.transactions = indices.map { request.transactions[$0] }
                        let response: Spine_V1_ReplayResponse = try await send(
                            MethodPath.Reconcile.replay, part, to: shard)
                        return (indices, response)
                    }
                }
                for try await (indices, part) in group {
                    for (index, outcome) in zip(indices, part.outcomes) {
                        response.outcomes[index] = outcome
                    }
                }
            }
            return response
        }
    }
}
