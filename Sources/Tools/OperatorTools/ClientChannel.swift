import Diagnosis
import RPC
import SpineClient
import Surveys
import SwiftProtobuf
import WireProtocol

/// Reaches a member over its client port.
struct ClientChannel: MemberChannel {
    let client: SpineClient
    let http: StatusPages

    /// - Parameter cluster: the credentials are withheld from an endpoint of another cluster.
    static func contact(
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
        do {
            let greeting = try await greet(client, until: deadline)
            if let greeting { try require(greeting.header.clusterID, toBe: cluster) }
            if greeting?.enabled == true, settings.credentials != nil {
                await client.close()
                client = try SpineClient(endpoints: [endpoint], settings: settings)
            }
            let contact: MemberContact = try await MemberContact.open(
                endpoint, ClientChannel(client: client, http: http), header: greeting?.header,
                until: deadline
            ).get()
            try require(contact.cluster, toBe: cluster)
            return .success(contact)
        } catch {
            await client.close()
            return .failure(Unavailable(describing: error))
        }
    }

    private static func require(_ found: UInt64, toBe cluster: UInt64?) throws(Unavailable) {
        guard let cluster, found != cluster else { return }
        throw Unavailable("it belongs to another cluster, \(String(found, radix: 16))")
    }

    /// The one request that needs no user; nil from etcd 3.4.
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
        _ path: String, _ request: some Message, until deadline: ContinuousClock.Instant
    ) async -> Fact<Response> {
        do {
            return .success(
                try await client.inspect(
                    path, request, Response.self, timeout: max(deadline - .now, .milliseconds(1))))
        } catch {
            return .failure(Unavailable(describing: error))
        }
    }

    func get(_ path: String, until deadline: ContinuousClock.Instant) async -> Fact<
        (status: Int, body: String)
    > {
        await http.get(path, until: deadline)
    }
}
