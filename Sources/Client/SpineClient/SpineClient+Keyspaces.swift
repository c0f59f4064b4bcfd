import struct Foundation.Data
import RPC
import SwiftProtobuf
import WireProtocol

extension SpineClient {
    /// How long the client keeps to what it has learned about its keyspace's replicas.
    static let placementInterval: Duration = .seconds(10)

    /// - Parameter name: empty for all.
    /// - Returns: nil if the server is etcd.
    package func keyspaces(
        named name: String = "", serializable: Bool = false, withAuditGroups: Bool = false
    )
        async throws(SpineError)
        -> [Spine_V1_KeyspaceState]?
    {
        var request = Spine_V1_ListKeyspacesRequest()
        (request.name, request.serializable) = (name, serializable)
        request.withAuditGroups = withAuditGroups
        return try await callWhereImplemented(
            MethodPath.Keyspaces.list, request, Spine_V1_KeyspacesResponse.self)?
            .keyspaces
    }

    package func createKeyspace(
        _ name: String, replicas: UInt32, allowsFewer: Bool = false,
        sharding: Spine_V1_Sharding? = nil, shardMap: [UInt8] = [], restoredFrom: String = ""
    )
        async throws(SpineError) -> [Spine_V1_KeyspaceState]
    {
        var request = Spine_V1_CreateKeyspaceRequest()
        (request.name, request.replicas, request.allowFewer) = (name, replicas, allowsFewer)
        if let sharding { request.sharding = sharding }
        request.shardMap = Data(shardMap)
        request.restoredFrom = restoredFrom
        return try await call(
            MethodPath.Keyspaces.create, request, Spine_V1_KeyspacesResponse.self,
            repetition: .harmful
        )
        .keyspaces
    }

    package func createKeyspace(
        _ name: String, replicas: UInt32, sharding: Spine_V1_Sharding, splitAt keys: [[UInt8]]
    ) async throws(SpineError) -> [Spine_V1_KeyspaceState] {
        var request = Spine_V1_CreateSplitKeyspaceRequest()
        (request.name, request.replicas, request.sharding) = (name, replicas, sharding)
        request.splitKeys = keys.map { Data($0) }
        return try await call(
            MethodPath.Keyspaces.createSplit, request, Spine_V1_KeyspacesResponse.self,
            repetition: .harmful
        ).keyspaces
    }

    package func setReplicas(of name: String, to replicas: UInt32) async throws(SpineError)
        -> [Spine_V1_KeyspaceState]
    {
        let request = Spine_V1_SetReplicasRequest.with { ($0.name, $0.replicas) = (name, replicas) }
        return try await call(
            MethodPath.Keyspaces.setReplicas, request, Spine_V1_KeyspacesResponse.self,
            repetition: .harmless
        ).keyspaces
    }

    /// - Returns: a response with the keyspace, if some member has not erased it yet.
    package func deleteKeyspace(_ name: String) async throws(SpineError)
        -> Spine_V1_KeyspacesResponse
    {
        var request = Spine_V1_DeleteKeyspaceRequest()
        request.name = name
        return try await call(
            MethodPath.Keyspaces.delete, request, Spine_V1_KeyspacesResponse.self,
            repetition: .harmful)
    }

    package func shards(of name: String, withSizes: Bool = false) async throws(SpineError)
        -> Spine_V1_ShardsResponse
    {
        let request = Spine_V1_ShardsRequest.with { ($0.name, $0.withSizes) = (name, withSizes) }
        return try await call(
            MethodPath.Keyspaces.shards, request, Spine_V1_ShardsResponse.self,
            repetition: .harmless)
    }

    package func reshard(_ name: String, _ change: Spine_V1_ReshardRequest.OneOf_Change)
        async throws(SpineError)
        -> Spine_V1_ShardsResponse
    {
        let request = Spine_V1_ReshardRequest.with { ($0.name, $0.change) = (name, change) }
        return try await call(
            MethodPath.Keyspaces.reshard, request, Spine_V1_ShardsResponse.self,
            repetition: .harmful)
    }

    package func doubts(of name: String) async throws(SpineError) -> Spine_V1_DoubtsResponse {
        try await call(
            MethodPath.Keyspaces.listDoubts, Spine_V1_ListDoubtsRequest.with { $0.name = name },
            Spine_V1_DoubtsResponse.self, repetition: .harmless)
    }

    package func settleDoubt(
        _ transaction: String, of name: String, _ action: Spine_V1_SettleDoubtRequest.Action
    ) async throws(SpineError) -> Spine_V1_DoubtsResponse {
        let request = Spine_V1_SettleDoubtRequest.with {
            ($0.name, $0.transaction, $0.action) = (name, transaction, action)
        }
        return try await call(
            MethodPath.Keyspaces.settleDoubt, request, Spine_V1_DoubtsResponse.self,
            repetition: .harmful)
    }

    /// The first endpoint, from the one in use on, that serves the keyspace without forwarding.
    func endpointWithReplica() async -> Int? {
        var request = Spine_V1_ListKeyspacesRequest()
        (request.name, request.serializable) = (keyspace, true)
        guard let message = try? encode(request) else { return nil }
        let (start, count) = (first, endpoints.count)
        for index in (0..<count).map({ (start + $0) % count }) where !isClosed {
            let response = try? await connection(index).unary(
                MethodPath.Keyspaces.list, message, metadata: [:], timeout: .seconds(1))
            let found = response.flatMap { try? Spine_V1_KeyspacesResponse(answer: $0) }
            if found?.keyspaces.first?.servedHere == true { return index }
        }
        return nil
    }
}
