import struct Foundation.Data
import NIOCore
import RPC
import Routing
import SwiftProtobuf
import WireProtocol

/// `v3electionpb.Election`: etcd's elections for clients that have no library for them.
package struct ElectionService: Sendable {
    let client: LocalClient

    package init(client: LocalClient) { self.client = client }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Election.campaign: client.method(
                V3electionpb_CampaignRequest.self, campaign),
            MethodPath.Election.proclaim: client.method(
                V3electionpb_ProclaimRequest.self, proclaim),
            MethodPath.Election.leader: client.method(V3electionpb_LeaderRequest.self, leader),
            MethodPath.Election.resign: client.method(V3electionpb_ResignRequest.self, resign),
            MethodPath.Election.observe: .serverStreaming { message, context, writer in
                let task = Task {
                    do {
                        let request: V3electionpb_LeaderRequest =
                            try client.messageLimits.decode(message)
                        try await observe(
                            request, try LocalClient.forwarding(context), writer)
                    } catch {
                        writer.finish(LocalClient.status(of: error))
                    }
                }
                context.onCancel { task.cancel() }
            },
        ]
    }

    private static let notLeader = RPCStatus(.unknown, "election: not leader")

    private func campaign(
        _ request: V3electionpb_CampaignRequest, _ metadata: RPCMetadata
    ) async throws -> V3electionpb_CampaignResponse {
        let line = WaitingLine(request.name, client: client, metadata: metadata)
        return try await line.join(lease: request.lease, value: request.value) { place in
            var own = V3electionpb_LeaderKey()
            own.name = request.name
            own.key = place.key
            own.rev = place.revision
            own.lease = place.lease
            // It had asked before, and says something else of itself now.
            if let found = place.found, found != request.value {
                _ = try await proclaim(request.value, own, metadata)
            }
            _ = try await line.wait(at: place)
            var response = V3electionpb_CampaignResponse()
            response.header = place.header
            response.leader = own
            return response
        }
    }

    private func proclaim(
        _ request: V3electionpb_ProclaimRequest, _ metadata: RPCMetadata
    ) async throws -> V3electionpb_ProclaimResponse {
        var response = V3electionpb_ProclaimResponse()
        response.header = try await proclaim(request.value, request.leader, metadata)
        return response
    }

    private func proclaim(
        _ value: Data, _ own: V3electionpb_LeaderKey, _ metadata: RPCMetadata
    ) async throws -> Etcdserverpb_ResponseHeader {
        var put = Etcdserverpb_PutRequest()
        put.key = own.key
        put.value = value
        put.lease = own.lease
        var txn = Etcdserverpb_TxnRequest()
        txn.compare = [WaitingLine.created(own.key, at: own.rev)]
        txn.success = [.with { $0.requestPut = put }]
        let response = try await client.call(
            MethodPath.KV.txn, txn, Etcdserverpb_TxnResponse.self, metadata)
        guard response.succeeded else { throw Self.notLeader }
        return response.header
    }

    private func leader(
        _ request: V3electionpb_LeaderRequest, _ metadata: RPCMetadata
    ) async throws -> V3electionpb_LeaderResponse {
        let line = WaitingLine(request.name, client: client, metadata: metadata)
        let found = try await line.first()
        guard let leader = found.kvs.first else {
            throw RPCStatus(.unknown, "election: no leader")
        }
        var response = V3electionpb_LeaderResponse()
        response.header = found.header
        response.kv = leader
        return response
    }

    private func resign(
        _ request: V3electionpb_ResignRequest, _ metadata: RPCMetadata
    ) async throws -> V3electionpb_ResignResponse {
        let line = WaitingLine(request.leader.name, client: client, metadata: metadata)
        var response = V3electionpb_ResignResponse()
        response.header = try await line.leave(request.leader.key, request.leader.rev).header
        return response
    }

    /// Tells each leader, and what it proclaims, until the client goes.
    private func observe(
        _ request: V3electionpb_LeaderRequest, _ metadata: RPCMetadata, _ writer: RPCStreamWriter
    ) async throws {
        let waiter = try client.takeWaiter()
        defer { withExtendedLifetime(waiter) {} }
        let line = WaitingLine(request.name, client: client, metadata: metadata)
        while true {
            let found = try await line.first()
            guard let leader = found.kvs.first else {
                try await line.arrival(after: found.header.revision)
                continue
            }
            guard try tell(leader, found.header, writer) else { return }
            var events = try line.events(of: leader.key, after: found.header.revision)
            while true {
                let event = try await events.next()
                if event.type == .delete { break }
                guard try tell(event.kv, found.header, writer) else { return }
            }
        }
    }

    /// - Returns: false: the client has gone, or does not read.
    private func tell(
        _ leader: Mvccpb_KeyValue, _ header: Etcdserverpb_ResponseHeader, _ writer: RPCStreamWriter
    ) throws -> Bool {
        var response = V3electionpb_LeaderResponse()
        response.header = header
        response.header.revision = max(header.revision, leader.modRevision)
        response.kv = leader
        let bytes: [UInt8] = try response.serializedBytes()
        return writer.write(ByteBuffer(bytes: bytes))
    }
}
