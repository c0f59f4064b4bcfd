import struct Foundation.Data
import WireProtocol

/// Calls on a lease that is known only by its ID, for `spinectl`. Services hold a `SpineLease` instead.
extension SpineClient {
    package struct LeaseStatus: Sendable {
        package var remainingSeconds: Int64
        package var grantedSeconds: Int64
        /// Empty unless they were requested.
        package var keys: [[UInt8]]
    }

    package func leaseIDs() async throws(SpineError) -> [Int64] {
        try await call(
            MethodPath.Lease.leases, Etcdserverpb_LeaseLeasesRequest(),
            Etcdserverpb_LeaseLeasesResponse.self, repetition: .harmless
        ).leases.map(\.id)
    }

    /// - Returns: nil if the lease does not exist.
    package func leaseStatus(_ id: Int64, withKeys: Bool) async throws(SpineError) -> LeaseStatus? {
        var request = Etcdserverpb_LeaseTimeToLiveRequest()
        request.id = id
        request.keys = withKeys
        let response = try await call(
            MethodPath.Lease.timeToLive, request, Etcdserverpb_LeaseTimeToLiveResponse.self,
            repetition: .harmless)
        guard response.ttl >= 0 else { return nil }
        return LeaseStatus(
            remainingSeconds: response.ttl, grantedSeconds: response.grantedTtl,
            keys: response.keys.map { [UInt8]($0) })
    }

    /// Sends one keep-alive. The server ends the stream after its response, so it can be read as a unary call.
    ///
    /// - Returns: the new TTL in seconds, or nil if the lease does not exist.
    package func renewLease(_ id: Int64) async throws(SpineError) -> Int64? {
        var request = Etcdserverpb_LeaseKeepAliveRequest()
        request.id = id
        let response = try await call(
            MethodPath.Lease.keepAlive, request, Etcdserverpb_LeaseKeepAliveResponse.self,
            repetition: .harmless)
        return response.ttl > 0 ? response.ttl : nil
    }

    package func putLeased(
        _ key: [UInt8], _ value: [UInt8], leaseID: Int64, returningPrevious: Bool
    ) async throws(SpineError) -> PutResult {
        var request = Etcdserverpb_PutRequest()
        request.key = Data(key)
        request.value = Data(value)
        request.prevKv = returningPrevious
        request.lease = leaseID
        let response = try await call(
            MethodPath.KV.put, request, Etcdserverpb_PutResponse.self, repetition: .harmful)
        return PutResult(response, revision: response.header.revision)
    }
}
