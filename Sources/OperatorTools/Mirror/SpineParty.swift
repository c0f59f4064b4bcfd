import RecordModel
import SpineClient
import Threading
import Transfers
import WireProtocol

/// A keyspace of a Spine cluster in a mirror.
package struct SpineParty: TransferParty, Sendable {
    private let client: SpineClient

    package init(_ client: SpineClient) { self.client = client }

    package func call(_ request: TransferRequest) throws -> TransferPage {
        try waitFor { try await client.transfer(request) }
    }
}

extension SpineClient {
    package func clusterID() async throws(SpineError) -> UInt64 {
        let response: Etcdserverpb_MemberListResponse? = try await read(
            MethodPath.Cluster.memberList, Etcdserverpb_MemberListRequest())
        return response?.header.clusterID ?? 0
    }
}
