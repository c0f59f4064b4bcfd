import Coordination
import Primitives
import RecordModel
import StoreAPI
import Transactions
import WireProtocol

/// Commits a batch in several shards, once access control has admitted it.
package struct WriteCoordinator: Sendable {
    private let store: any Store
    private let connections: KeyspaceRouter.Connections

    /// - Parameter store: without access control.
    package init(store: any Store, connections: @escaping KeyspaceRouter.Connections) {
        (self.store, self.connections) = (store, connections)
    }

    /// It gives `closed` if this member's map has the batch in one shard. The call is then routed again.
    package func executor(_ batch: RecordBatch, _ token: SessionToken?, for call: ServiceCall)
        -> CommandExecutor
    {
        { context, completion in
            guard let map = store.shards(of: context.keyspace) else {
                return completion(.failure(.refused(.closed)))
            }
            let sharded = ShardedCall(call.rpc, map, store, connections)
            Task {
                do {
                    completion(
                        try await sharded.retrying {
                            try await attempt(batch, token, $0, sharded, context)
                        })
                } catch {
                    // No attempt has written anything. The keyspace is gone, or a shard stays unavailable.
                    completion(.failure(error is EtcdError ? .refused(.closed) : .noLeader))
                }
            }
        }
    }

    private func attempt(
        _ batch: RecordBatch, _ token: SessionToken?, _ map: ShardMap, _ call: ShardedCall,
        _ context: RequestContext
    ) async throws -> Result<CommandOutcome, NodeError> {
        let division = BatchDivision(batch, map)
        guard division.parts.count > 1 else { return .failure(.refused(.closed)) }
        // Locks in the other shards would only delay their clients.
        if map.shards.contains(where: { division.parts[$0.number] != nil && call.lacksMajority($0) }
        ) {
            return .failure(.noLeader)
        }
        let write = ShardedWrite(
            batch, division, token: token, id: .random(at: store.clockMicroseconds))
        switch await call.groups(map, author: context).run(write) {
        case .responded(let answer):
            return .success(
                CommandOutcome(
                    revision: .none, timestamp: answer.timestamp,
                    result: .success(.write(answer))))
        case .refused(.closed), .unavailable:
            if context.isCancelled { return .failure(.noLeader) }
            throw ShardedCall.Moved()
        case .refused(let refusal): return .failure(.refused(refusal))
        case .unknown: return .failure(.outcomeUnknown)
        }
    }
}
