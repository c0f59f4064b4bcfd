import struct Foundation.Data
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Transfers
import WireProtocol

/// The methods of `spine.v1.Keyspaces` for shards (docs/operations/shards.md) and their transactions in doubt.
package struct ShardsService: StoreService {
    package let store: any Store
    private let resharder: Resharder
    private let groups: @Sendable (ShardMap) -> KeyspaceGroups

    /// - Parameter groups: reaches a keyspace's groups without access control.
    package init(
        store: any Store, resharder: Resharder,
        groups: @escaping @Sendable (ShardMap) -> KeyspaceGroups
    ) {
        self.store = store
        self.resharder = resharder
        self.groups = groups
    }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Keyspaces.shards: unary(Spine_V1_ShardsRequest.self) { request, call in
                call.respond {
                    await describe(
                        try await map(named: request.name, call.context(.system)),
                        withSizes: request.withSizes)
                }
            },
            MethodPath.Keyspaces.reshard: unary(Spine_V1_ReshardRequest.self) { request, call in
                call.respond {
                    await describe(try await reshard(request, call), withSizes: false)
                }
            },
            MethodPath.Keyspaces.listDoubts: unary(Spine_V1_ListDoubtsRequest.self) {
                request, call in
                call.respond { try await doubts(of: request.name, call).list() }
            },
            MethodPath.Keyspaces.settleDoubt: unary(Spine_V1_SettleDoubtRequest.self) {
                request, call in
                call.respond {
                    try await doubts(of: request.name, call).settle(
                        request.transaction, request.action)
                }
            },
        ]
    }

    private func doubts(of name: String, _ call: ServiceCall) async throws -> KeyspaceDoubts {
        let map = try await map(named: name, call.context(.system))
        return KeyspaceDoubts(map: map, groups: groups(map), now: store.clockMicroseconds) {
            [store] in
            store.availability(of: map.keyspace.shard($0))?.hasMajority != false
        }
    }

    /// The response of `Shards`, without sizes.
    package func shards(of name: String, _ context: RequestContext) async throws
        -> Spine_V1_ShardsResponse
    {
        await describe(try await map(named: name, context), withSizes: false)
    }

    private func map(named name: String, _ context: RequestContext) async throws -> ShardMap {
        let report = try await store.keyspaces(linearizable: true, context).get()
        guard let keyspace = KeyspaceID(name: name) else { throw EtcdError.unknownKeyspace(name) }
        if let map = report.shardMap(of: keyspace) { return map }
        guard store.location(of: keyspace) != .unknown else {
            throw EtcdError.unknownKeyspace(name)
        }
        throw EtcdError.precondition(
            "keyspace \(name) is not sharded; a keyspace is sharded when it is created")
    }

    private func reshard(_ request: Spine_V1_ReshardRequest, _ call: ServiceCall) async throws
        -> ShardMap
    {
        for _ in 0..<5 {
            let old = try await map(named: request.name, call.context(.system))
            let new = try await changing(old, request)
            if new.targets != old.targets, !new.targets.isEmpty { await resharder.measure() }
            switch await store.change(.replace(old, with: new), call.context(.system)) {
            case .success: return new
            case .failure(let error): guard error == .shardMapChanged else { throw error }
            }
        }
        throw EtcdError.shardMapChanged
    }

    private func changing(_ map: ShardMap, _ request: Spine_V1_ReshardRequest) async throws
        -> ShardMap
    {
        guard !map.isPartitionedBase || !request.movedFrom.isEmpty else {
            throw EtcdError.precondition("the partitions of \(map.keyspace) are fixed")
        }
        switch request.change {
        case .splitAt(let key): return try map.splitting(at: Bytes(key))
        case .splitShard(let number):
            guard map.shards.contains(where: { $0.number == number }) else {
                throw EtcdError.precondition("keyspace \(map.keyspace) has no shard \(number)")
            }
            guard
                let key = try await resharder.client(of: map.keyspace).call(
                    .read(.splitKey(map.partition)), number
                ).nextKey
            else {
                throw EtcdError.precondition(
                    "shard \(number) has fewer than two partitions; give a key to split at")
            }
            return try map.splitting(at: key)
        case .mergeShard(let number): return try map.merging(number)
        case .abort:
            guard map.transferID != nil else {
                throw EtcdError.precondition("no split or merge is in progress")
            }
            return map.aborted(because: "an operator aborted it")
        case .splitBytes(let bytes):
            var next = map
            next.splitBytes = try ShardMap.checked(splitBytes: bytes)
            return next
        case .movedFrom(let name): return try await noting(movedFrom: name, in: map)
        case nil: throw EtcdError.malformed("the request names no change")
        }
    }

    /// The name decides which references are local, so a base with records of its own cannot get one.
    private func noting(movedFrom name: String, in map: ShardMap) async throws -> ShardMap {
        var next = map
        next.movedFrom = KeyspaceID(name: name)
        guard map.isPartitionedBase, next.movedFrom?.isFHIR == true else {
            throw EtcdError.malformed("only a FHIR base is moved, and into a partitioned one")
        }
        if let known = map.movedFrom, known.name != name {
            throw EtcdError.precondition("\(map.keyspace) was made for the records of \(known)")
        }
        for shard in map.shards {
            let page = try await resharder.client(of: map.keyspace).call(
                .read(.status), shard.number)
            guard page.revision == .initial || page.state.sequence > 0 else {
                throw EtcdError.precondition("no base has been moved into \(map.keyspace)")
            }
        }
        return next
    }

    private func describe(_ map: ShardMap, withSizes: Bool) async -> Spine_V1_ShardsResponse {
        let pages =
            withSizes
            ? await resharder.client(of: map.keyspace).sizes(of: map.shards + map.targets) : [:]
        func state(_ shard: ShardMap.Shard) -> Spine_V1_ShardState {
            var state = Spine_V1_ShardState()
            (state.number, state.firstKey, state.endKey) = (
                shard.number, Data(shard.keys.lower), Data(shard.keys.upper ?? [])
            )
            guard let page = pages[shard.number] else { return state }
            state.bytes = page.count
            state.versionsCopied = (try? TransferCursor(decoding: page.state.cursor))?.rows ?? 0
            return state
        }
        var response = Spine_V1_ShardsResponse()
        (response.shards, response.targets, response.failure) = (
            map.shards.map(state), map.targets.map(state), map.failure
        )
        response.sharding.splitBytes = map.splitBytes
        switch map.partition {
        case .wholeKey: break
        case .bytes(let count): response.sharding.partitionBytes = UInt32(count)
        case .segments(let count, let separator):
            (response.sharding.partitionSegments, response.sharding.partitionSeparator) = (
                UInt32(count), Data([separator])
            )
        }
        return response
    }
}

extension ShardMap {
    /// nil for a keyspace without shards.
    init?(_ request: Spine_V1_CreateKeyspaceRequest, _ keyspace: KeyspaceID) throws(EtcdError) {
        guard request.hasSharding || !request.shardMap.isEmpty else { return nil }
        guard request.shardMap.isEmpty else {
            guard let map = try? ShardMap(decoding: Bytes(request.shardMap)),
                map.keyspace.name == keyspace.name,
                map.replicas == request.replicas
            else { throw .malformed("the shard map is invalid, or of another keyspace") }
            self = map.settled
            return
        }
        self = try Self.unsplit(keyspace, replicas: request.replicas, request.sharding)
    }

    init(_ request: Spine_V1_CreateSplitKeyspaceRequest, _ keyspace: KeyspaceID) throws(EtcdError) {
        let whole = try Self.unsplit(keyspace, replicas: request.replicas, request.sharding)
        do throws(Refusal) {
            self = try whole.presplit(at: request.splitKeys.map { Bytes($0) })
        } catch {
            throw .malformed(error.description)
        }
    }

    private static func unsplit(_ keyspace: KeyspaceID, replicas: UInt32, _ wire: Spine_V1_Sharding)
        throws(EtcdError) -> ShardMap
    {
        guard !keyspace.isFHIR else {
            throw .malformed("a FHIR base cannot be sharded; create it with --partitions")
        }
        var partition =
            wire.partitionBytes > 0 ? PartitionRule.bytes(Int(wire.partitionBytes)) : .wholeKey
        if wire.partitionSegments > 0 || !wire.partitionSeparator.isEmpty {
            guard partition == .wholeKey, wire.partitionSeparator.count == 1,
                let separator = wire.partitionSeparator.first
            else {
                throw .malformed(
                    "a partition prefix is either a number of bytes, or of segments with a one-byte separator"
                )
            }
            partition = .segments(count: Int(wire.partitionSegments), separator: separator)
        }
        guard partition.isValid else {
            throw .malformed(
                "a partition prefix has 1 to \(PartitionRule.lengthMax) bytes or segments")
        }
        return ShardMap(
            keyspace: keyspace, incarnation: .random(in: 1 ... .max),
            replicas: Int(replicas), partition: partition,
            splitBytes: try Self.checked(splitBytes: wire.splitBytes))
    }

    fileprivate static func checked(splitBytes: UInt64) throws(EtcdError) -> UInt64 {
        guard splitBytes == 0 || splitBytes >= splitBytesMin else {
            throw .malformed(
                "the size at which a shard splits is at least \(splitBytesMin) bytes, or 0 for never"
            )
        }
        return splitBytes
    }
}
