import struct Foundation.Data
import RPC
import WireProtocol

/// `v3lockpb.Lock`: etcd's locks for clients that have no library for them.
package struct LockService: Sendable {
    let client: LocalClient

    package init(client: LocalClient) { self.client = client }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Lock.lock: client.method(V3lockpb_LockRequest.self, lock),
            MethodPath.Lock.unlock: client.method(V3lockpb_UnlockRequest.self, unlock),
        ]
    }

    private func lock(
        _ request: V3lockpb_LockRequest, _ metadata: RPCMetadata
    ) async throws -> V3lockpb_LockResponse {
        let line = WaitingLine(request.name, client: client, metadata: metadata)
        return try await line.join(lease: request.lease, value: Data()) { place in
            var response = V3lockpb_LockResponse()
            response.header = try await line.wait(at: place)
            response.key = place.key
            return response
        }
    }

    private func unlock(
        _ request: V3lockpb_UnlockRequest, _ metadata: RPCMetadata
    ) async throws -> V3lockpb_UnlockResponse {
        var delete = Etcdserverpb_DeleteRangeRequest()
        delete.key = request.key
        var response = V3lockpb_UnlockResponse()
        response.header = try await client.call(
            MethodPath.KV.deleteRange, delete, Etcdserverpb_DeleteRangeResponse.self, metadata
        ).header
        return response
    }
}
