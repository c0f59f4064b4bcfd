import Coordination
import NIOCore
import RPC
import RecordModel
import StoreAPI
import Transactions
import WireProtocol

extension ShardedCall {
    /// Runs `read` with a moment of the shards. Throws `Moved` if it must start again with a new one.
    ///
    /// - Parameters:
    ///   - request: the client's, for a shard that does not serve. Its refusal then gives the reason.
    ///   - footprint: of all reads at this moment, on later pages too.
    func atOneMoment<Value>(
        of shards: [ShardMap.Shard], in map: ShardMap, for request: ByteBuffer,
        reading footprint: Footprint = .everything, _ read: (UInt64) async throws -> Value
    ) async throws -> Value {
        // Choosing a moment can write log entries.
        try await admit()
        for shard in shards { try checkMajority(of: shard) }
        do {
            return try await groups(map).atOneMoment(
                of: shards.map(\.number), reading: footprint,
                read)
        } catch let error as GroupUnavailable {
            if let shard = shards.first(where: { $0.number == error.group }) {
                try checkMajority(of: shard)
                _ = try await send(call.path, request, to: shard)
            }
            throw Moved()
        } catch let error as RPCClientError where error.status.code == .outOfRange {
            // Retention has passed the moment already.
            throw Moved()
        }
    }

    /// The shards' revisions at a moment, by which a query finds it again after they have merged.
    func revisions(of shards: [ShardMap.Shard], in map: ShardMap, at moment: UInt64) async throws
        -> [Revision]
    {
        let calls = shards.map { GroupCall($0.number, .read(.cut(time: moment))) }
        return try await groups(map).send(all: calls).map {
            guard case .revisions(let found) = $0, let revision = found.first else { throw Moved() }
            return revision
        }
    }
}
