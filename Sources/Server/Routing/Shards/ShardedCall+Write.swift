import struct Foundation.Data
import NIOCore
import RecordModel
import StoreAPI
import WireProtocol

/// `Records/Write` goes to the shard of its lowest key. If it concerns others too, that member coordinates it.
extension ShardedCall {
    /// Of a request's terms and range bounds in conditions and checks, which up to 64 shards each get.
    private static let scopeBytesMax = RequestLimits.commandBytes / ShardMap.shardsMax

    func write(_ request: Spine_V1_WriteRequest, _ message: ByteBuffer) async throws -> ByteBuffer {
        let (written, checked) = (
            request.writes.map { KeyInterval($0.key) }, try scopes(of: request)
        )
        let (writes, all) = (Self.hull(written), Self.hull(written + checked))
        let path = MethodPath.Records.write
        return try await retrying { map in
            let shard = map.shard(of: written.isEmpty ? all.lower : writes.lower)
            guard map.shards(of: all).count > 1 else {
                try checkMajority(of: shard)
                return try await send(path, message, to: shard)
            }
            // A client that has not opted in takes one revision for all its records.
            if request.acrossShards || map.shards(of: writes).count == 1 {
                try checkMajority(of: shard)
                return try await send(path, message, to: shard, with: (.coordinate, "1"))
            }
            guard request.hasToken else { throw EtcdError.writeAcrossShards }
            return try await send(path, message, to: shard, with: (.replayOnly, "1"))
        }
    }

    /// The keys that its checks and its conditions on terms concern. Their limits also hold within one shard, so that
    /// a split makes no request invalid.
    private func scopes(of request: Spine_V1_WriteRequest) throws(EtcdError) -> [KeyInterval] {
        var scopes: [KeyInterval] = request.checks.map {
            $0.hasTerm ? .everything : KeyInterval($0.key, $0.rangeEnd)
        }
        var bytes = request.checks.reduce(0) { $0 + $1.scopeBytes }
        for condition in request.writes.lazy.flatMap(\.conditions) {
            switch condition.condition {
            case .termUnused(let term), .termHeldByThisOnly(let term):
                scopes.append(.everything)
                bytes += term.name.count + term.value.count
            case .modRevision, .version, nil: continue
            }
        }
        guard scopes.count <= RecordCheck.countMax, bytes <= Self.scopeBytesMax else {
            throw .malformed(
                "the request has \(scopes.count) checks and conditions on terms, whose keys and terms take \(bytes) bytes; "
                    + "in a sharded keyspace the limits are \(RecordCheck.countMax) and \(Self.scopeBytesMax)"
            )
        }
        return scopes
    }
}

extension EtcdError {
    package static let writeAcrossShards = acrossShards(
        "a write of keys in several shards",
        advice:
            "set across_shards, and each record gets its own revision"
    )

    static func acrossShards(_ what: String, advice: String) -> EtcdError {
        var error = acrossShards(what)
        error.message += "; \(advice)"
        return error
    }
}
