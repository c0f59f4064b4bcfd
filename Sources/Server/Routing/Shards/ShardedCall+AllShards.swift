import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// Sessions, retention and holds, of which every shard has a copy.
extension ShardedCall {
    /// Which shards a call must reach.
    enum Reach {
        case all
        /// A shard that misses a session's call lacks the session, or lets it expire. It then refuses the session's
        /// tokens, so no write is applied twice.
        case available
    }

    /// Only one shard checks the caller and writes an audit entry, because an approval can be used once.
    ///
    /// - Parameter isRepetition: whether an error only says that an earlier attempt has reached this shard.
    /// - Returns: that shard's response.
    func send(
        _ path: String, _ message: ByteBuffer, to reach: Reach,
        with instruction: (ShardInstruction, String)? = nil,
        isRepetition: @escaping @Sendable (RPCStatus) -> Bool = { _ in false }
    ) async throws -> ByteBuffer {
        /// After a repetition's error, the other shards may still lack the change.
        @Sendable func attempt(_ path: String, _ shard: ShardMap.Shard) async throws -> Result<
            ByteBuffer, any Error
        > {
            do {
                return .success(try await send(path, message, to: shard, with: instruction))
            } catch {
                guard isRepetition(Self.status(of: error)) else { throw error }
                return .failure(error)
            }
        }
        var (first, response) = try await retrying { map in
            if reach == .available {
                return try await atAnyShard(of: map) { try await attempt(path, $0) }
            }
            for shard in map.shards where lacksMajority(shard) {
                throw EtcdError.notApplied(
                    "this change needs every shard, and shard "
                        + "\(keyspace.shard(shard.number)) has no majority; see spinectl doctor")
            }
            let response = try await attempt(path, map.shards[0])
            return (map.shards[0].number, response)
        }
        var done: Set = [first]
        try await retrying { map in
            let results = await withTaskGroup(
                of: (UInt32, Result<Result<ByteBuffer, any Error>?, any Error>).self
            ) {
                group in
                for shard in map.shards where !done.contains(shard.number) {
                    group.addTask {
                        let trusted = MethodPath.trusted(path)
                        do {
                            let result: Result<ByteBuffer, any Error>? =
                                try await reach == .all
                                ? attempt(trusted, shard)
                                : ifAvailable(shard) { try await attempt(trusted, shard) }
                            return (shard.number, .success(result))
                        } catch {
                            return (shard.number, .failure(error))
                        }
                    }
                }
                return await group.reduce(into: []) { $0.append($1) }
            }
            for case (let number, .success(let result)) in results {
                done.insert(number)
                // One shard that has the session or hold is enough for it to exist.
                if case .failure = response, let result, case .success = result {
                    response = result
                }
            }
            for (_, result) in results { _ = try result.get() }
        }
        return try response.get()
    }

    /// Runs `body` at one shard after another, until one is available.
    private func atAnyShard<Value: Sendable>(
        of map: ShardMap, _ body: @escaping @Sendable (ShardMap.Shard) async throws -> Value
    ) async throws -> (shard: UInt32, value: Value) {
        let candidates = map.shards.filter { !lacksMajority($0) }
        guard let last = candidates.last else { throw Moved() }
        for shard in candidates.dropLast() {
            if let value = try await ifAvailable(shard, { try await body(shard) }) {
                return (shard.number, value)
            }
        }
        // No other is left, so it may take all of the call's time.
        let value = try await body(last)
        return (last.number, value)
    }

    /// nil if the shard has no majority, loses it meanwhile, or takes more than half of the call's remaining time.
    private func ifAvailable<Value: Sendable>(
        _ shard: ShardMap.Shard, _ body: @escaping @Sendable () async throws -> Value
    ) async throws -> Value? {
        guard !lacksMajority(shard) else { return nil }
        let halfway = deadline.map {
            NIODeadline.now() + .nanoseconds(($0 - .now()).nanoseconds / 2)
        }
        return try await withThrowingTaskGroup(of: Value?.self) { group in
            group.addTask {
                do { return try await body() } catch let error as RPCClientError
                    where error.status.code == .unavailable
                {
                    return nil
                }
            }
            group.addTask {
                while !lacksMajority(shard), .now() < halfway ?? .distantFuture {
                    try await Task.sleep(for: Self.mapPollInterval)
                }
                return nil
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    func respondFromAll(to path: String, _ message: ByteBuffer) async throws -> ByteBuffer {
        switch path {
        case MethodPath.Records.openSession:
            let id = Int64.random(in: 1...Int64.max)
            return try await send(path, message, to: .available, with: (.session, "\(id)")) {
                $0.cause == .leaseExists
            }
        case MethodPath.Records.keepSession, MethodPath.Records.closeSession:
            return try await send(path, message, to: .available) { $0.code == .notFound }
        case MethodPath.Records.releaseHold:
            return try await send(path, message, to: .all) { $0.code == .notFound }
        case MethodPath.Records.setRetention: return try await send(path, message, to: .all)
        case MethodPath.Records.hold:
            guard (try decode(message) as Spine_V1_HoldRequest).revision == 0 else {
                throw EtcdError.acrossShards("a hold at a revision")
            }
            var response = try Spine_V1_HoldResponse(try await send(path, message, to: .all))
            response.hold.revision = 0
            return try response.buffer()
        case MethodPath.Records.retention:
            var response = try Spine_V1_RetentionResponse(
                try await retrying { map in
                    try await atAnyShard(of: map) { try await send(path, message, to: $0) }.value
                })
            (response.revision, response.compactRevision, response.historyFloor) = (0, 0, 0)
            for index in response.holds.indices { response.holds[index].revision = 0 }
            return try response.buffer()
        default: throw unsupported
        }
    }
}

extension KeyspaceRouter {
    /// The methods that one member calls at further shards, once one has admitted the client.
    package static func trustedMethods(of service: some StoreService) -> [String: RPCMethod] {
        let paths = [
            MethodPath.Records.openSession, MethodPath.Records.keepSession,
            MethodPath.Records.closeSession,
            MethodPath.Records.setRetention, MethodPath.Records.hold,
            MethodPath.Records.releaseHold, MethodPath.Records.openSnapshot,
            MethodPath.Records.closeSnapshot,
        ]
        return Dictionary(
            uniqueKeysWithValues: service.methods.filter { paths.contains($0.key) }.map {
                (MethodPath.trusted($0), $1)
            })
    }
}
