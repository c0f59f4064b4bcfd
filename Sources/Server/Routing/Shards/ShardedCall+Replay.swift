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
            // One shard is always asked, because it checks the caller.
            var parts: [UInt32: [Int]] = [map.shard(of: keys.first?.first ?? []).number: []]
            for (index, own) in keys.enumerated() {
                let shards = Set(own.map { map.shard(of: $0).number })
                if shards.count == 1, let number = shards.first {
                    parts[number, default: []].append(index)
                }
            }
            var response = Spine_V1_ReplayResponse()
            response.outcomes = keys.map { _ in
                .with { $0.reason = "its keys are now in several shards" }
            }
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
