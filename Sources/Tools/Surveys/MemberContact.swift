import Diagnosis
import OutgoingHTTP
import SwiftProtobuf
import WireProtocol

/// One endpoint that responded, and what it said without needing a quorum.
package struct MemberContact: Sendable {
    package let endpoint: String
    package let cluster: UInt64
    package let member: UInt64
    package let channel: any MemberChannel
    /// Once this fails, no further gRPC request is made, so a wrong password is tried only once.
    package let status: Fact<Etcdserverpb_StatusResponse>
    package let members: Fact<Etcdserverpb_MemberListResponse>
    package let metrics: Fact<String>

    /// - Parameter header: of an earlier response. With it, a member that refuses the caller still counts as
    ///   having responded.
    package static func open(
        _ endpoint: String, _ channel: any MemberChannel,
        header: Etcdserverpb_ResponseHeader? = nil, until deadline: ContinuousClock.Instant
    ) async -> Fact<MemberContact> {
        async let scrape: Fact<String> = channel.get("/metrics", until: deadline).text
        let status: Fact<Etcdserverpb_StatusResponse> = await channel.ask(
            MethodPath.Maintenance.status, Etcdserverpb_StatusRequest(), until: deadline)
        let members: Fact<Etcdserverpb_MemberListResponse> =
            switch status {
            case .failure(let error): .failure(error)
            case .success:
                await channel.ask(
                    MethodPath.Cluster.memberList, Etcdserverpb_MemberListRequest(),
                    until: deadline)
            }
        let metrics: Fact<String> = await scrape
        let known: Fact<Etcdserverpb_ResponseHeader> =
            header.map { .success($0) } ?? status.map(\.header)
        return known.map {
            MemberContact(
                endpoint: endpoint, cluster: $0.clusterID, member: $0.memberID, channel: channel,
                status: status, members: members, metrics: metrics)
        }
    }

    func ask<Response: Message>(
        _ path: String, _ request: some Message, until deadline: ContinuousClock.Instant
    ) async -> Fact<Response> {
        if case .failure(let error) = status { return .failure(error) }
        return await channel.ask(path, request, until: deadline)
    }
}

extension Result where Success == (status: Int, body: String), Failure == Unavailable {
    /// The body of a response with status 200.
    package var text: Fact<String> {
        flatMap { $0.status == 200 ? .success($0.body) : .failure(Unavailable(response: $0)) }
    }
}

extension Unavailable {
    init(response: (status: Int, body: String)) {
        self.init(RemoteText.describe(status: response.status, body: response.body))
    }
}
