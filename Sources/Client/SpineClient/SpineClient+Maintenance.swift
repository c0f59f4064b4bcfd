import SwiftProtobuf
import WireProtocol

/// `spine.v1.Members`, for `spinectl`.
extension SpineClient {
    /// nil if the server is etcd.
    package func memberStates() async throws(SpineError) -> Spine_V1_MembersResponse? {
        try await callWhereImplemented(
            MethodPath.Members.get, Spine_V1_MembersRequest(), Spine_V1_MembersResponse.self)
    }

    package func changeMembers(
        _ change: Spine_V1_ChangeMembersRequest.OneOf_Change, dryRun: Bool = false
    ) async throws(SpineError) -> Spine_V1_MembersResponse {
        var request = Spine_V1_ChangeMembersRequest()
        (request.change, request.dryRun) = (change, dryRun)
        let isIdempotent =
            switch change {
            case .drain, .autopilot: true
            case .replace, .addStandby, .addStorage: dryRun
            }
        return try await call(
            MethodPath.Members.change, request, Spine_V1_MembersResponse.self,
            repetition: isIdempotent ? .harmless : .harmful)
    }
}
