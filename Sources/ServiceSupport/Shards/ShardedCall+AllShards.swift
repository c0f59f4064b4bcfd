import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// Sessions, retention and holds, of which every shard has a copy.
extension ShardedCall {
    /// Only the first shard checks the caller and writes an audit entry, because an approval can be used once.
    ///
    /// - Parameter isRepetition: whether an error only says that an earlier attempt has reached this shard.
    /// - Returns: the first shard's response.
    private func sendToAll(
        _ path: String, _ message: ByteBuffer, with instruction: (ShardInstruction, String)? = nil,
        isRepetition: @escaping @Sendable (RPCStatus) -> Bool = { _ in false }
    ) async throws -> ByteBuffer {
        // After a repetition's error, the other shards may still lack the change.
        let (first, response) = try await retrying {
            map -> (UInt32, Result<ByteBuffer, any Error>) in
            do {
                return (
                    map.shards[0].number,
                    .success(try await send(path, message, to: map.shards[0], with: instruction))
                )
            } catch {
                guard isRepetition(Self.status(of: error)) else { throw error }
                return (map.shards[0].number, .failure(error))
            }
        }
        var done: Set = [first]
        try await retrying { map in
            let results = await withTaskGroup(of: Result<UInt32, any Error>.self) { group in
                for shard in map.shards where !done.contains(shard.number) {
                    group.addTask {
                        do {
                            _ = try await send(
                                MethodPath.trusted(path), message, to: shard, with: instruction)
                        } catch {
                            guard isRepetition(Self.status(of: error)) else {
                                return .failure(error)
                            }
                        }
                        return .success(shard.number)
                    }
                }
                return await group.reduce(into: []) { $0.append($1) }
            }
            done.formUnion(results.compactMap { try? $0.get() })
            for result in results { _ = try result.get() }
        }
        return try response.get()
    }

    func respondFromAll(to path: String, _ message: ByteBuffer) async throws -> ByteBuffer {
        switch path {
        case MethodPath.Records.openSession:
            let id = Int64.random(in: 1...Int64.max)
            return try await sendToAll(path, message, with: (.session, "\(id)")) {
                $0.message == EtcdError.leaseExists.message
            }
        case MethodPath.Records.keepSession: return try await sendToAll(path, message)
        case MethodPath.Records.closeSession, MethodPath.Records.releaseHold:
            return try await sendToAll(path, message) { $0.code == .notFound }
        case MethodPath.Records.setRetention: return try await sendToAll(path, message)
        case MethodPath.Records.hold:
            guard (try decode(message) as Spine_V1_HoldRequest).revision == 0 else {
                throw EtcdError.acrossShards("a hold at a revision")
            }
            var response = try Spine_V1_HoldResponse(try await sendToAll(path, message))
            response.hold.revision = 0
            return try response.buffer()
        case MethodPath.Records.retention:
            var response = try Spine_V1_RetentionResponse(
                try await retrying { try await send(path, message, to: $0.shards[0]) })
            (response.revision, response.compactRevision, response.historyFloor) = (0, 0, 0)
            for index in response.holds.indices { response.holds[index].revision = 0 }
            return try response.buffer()
        default: throw unsupported
        }
    }
}

extension KeyspaceRouter {
    /// The methods that one member calls at further shards, once the first has admitted the client.
    package static func trustedMethods(of service: some StoreService) -> [String: RPCMethod] {
        let paths = [
            MethodPath.Records.openSession, MethodPath.Records.keepSession,
            MethodPath.Records.closeSession,
            MethodPath.Records.setRetention, MethodPath.Records.hold,
            MethodPath.Records.releaseHold,
        ]
        return Dictionary(
            uniqueKeysWithValues: service.methods.filter { paths.contains($0.key) }.map {
                (MethodPath.trusted($0), $1)
            })
    }
}
