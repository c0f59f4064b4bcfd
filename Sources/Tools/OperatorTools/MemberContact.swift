import Diagnosis
import RPC
import SpineClient
import SwiftProtobuf
import WireProtocol

/// One endpoint that responded, and what it said without needing a quorum.
struct MemberContact: Sendable {
    let endpoint: String
    let cluster: UInt64
    let member: UInt64
    let client: SpineClient
    let http: StatusPages
    /// Once this fails, no further gRPC request is made, so a wrong password is tried only once.
    let status: Fact<Etcdserverpb_StatusResponse>
    let members: Fact<Etcdserverpb_MemberListResponse>
    let metrics: Fact<String>

    /// - Parameter cluster: the credentials are withheld from an endpoint of another cluster.
    static func open(
        _ endpoint: String, _ settings: SpineClient.Settings, expecting cluster: UInt64?
    ) async -> Fact<MemberContact> {
        let deadline = ContinuousClock.now + settings.timeout
        var anonymous = settings
        anonymous.credentials = nil
        var client: SpineClient
        let http: StatusPages
        do {
            client = try SpineClient(endpoints: [endpoint], settings: anonymous)
            http = try StatusPages(endpoint: endpoint, settings: settings)
        } catch {
            return .failure(Unavailable(describing: error))
        }
        async let metrics = http.text("/metrics", until: deadline)
        do {
            let greeting = try await greet(client, until: deadline)
            if let greeting { try require(greeting.header, toBeOf: cluster) }
            if greeting?.enabled == true, settings.credentials != nil {
                await client.close()
                client = try SpineClient(endpoints: [endpoint], settings: settings)
            }
            let status: Fact<Etcdserverpb_StatusResponse> = await client.fact(
                MethodPath.Maintenance.status, Etcdserverpb_StatusRequest(), until: deadline)
            let header = try greeting?.header ?? status.get().header
            try require(header, toBeOf: cluster)
            let members: Fact<Etcdserverpb_MemberListResponse> =
                switch status {
                case .failure(let error): .failure(error)
                case .success:
                    await client.fact(
                        MethodPath.Cluster.memberList, Etcdserverpb_MemberListRequest(),
                        until: deadline)
                }
            return .success(
                MemberContact(
                    endpoint: endpoint, cluster: header.clusterID, member: header.memberID,
                    client: client, http: http, status: status, members: members,
                    metrics: await metrics))
        } catch {
            await client.close()
            return .failure(Unavailable(describing: error))
        }
    }

    private static func require(_ header: Etcdserverpb_ResponseHeader, toBeOf cluster: UInt64?)
        throws(Unavailable)
    {
        guard let cluster, header.clusterID != cluster else { return }
        throw Unavailable("it belongs to another cluster, \(String(header.clusterID, radix: 16))")
    }

    /// The one request that needs no user; nil from release 0.1.0.
    ///
    /// A member that has not yet noticed the loss of its leader waits for it, and responds to the
    /// next attempt.
    private static func greet(_ client: SpineClient, until deadline: ContinuousClock.Instant)
        async throws(SpineError) -> Etcdserverpb_AuthStatusResponse?
    {
        let attempt = min((deadline - .now) / 2, .seconds(3))
        while true {
            do {
                return try await client.inspect(
                    MethodPath.Auth.status, Etcdserverpb_AuthStatusRequest(),
                    Etcdserverpb_AuthStatusResponse.self, timeout: min(attempt, deadline - .now))
            } catch {
                if error.grpcStatus == RPCStatusCode.unimplemented.rawValue { return nil }
                guard error.grpcStatus == RPCStatusCode.deadlineExceeded.rawValue, .now < deadline
                else { throw error }
            }
        }
    }

    func ask<Response: Message>(
        _ path: String, _ request: some Message, metadata: RPCMetadata = [:],
        until deadline: ContinuousClock.Instant
    ) async -> Fact<Response> {
        if case .failure(let error) = status { return .failure(error) }
        return await client.fact(path, request, metadata: metadata, until: deadline)
    }
}

extension SpineClient {
    fileprivate func fact<Response: Message>(
        _ path: String, _ request: some Message, metadata: RPCMetadata = [:],
        until deadline: ContinuousClock.Instant
    ) async -> Fact<Response> {
        do {
            return .success(
                try await inspect(
                    path, request, Response.self, metadata: metadata,
                    timeout: max(deadline - .now, .milliseconds(1))))
        } catch {
            return .failure(Unavailable(describing: error))
        }
    }
}
