import AccessControl
import AdminAPI
import RPC
import StoreAPI
import WireProtocol

/// These routes respond with the messages of their RPCs, in protobuf's JSON form.
extension ConsoleService {
    /// From this member's copy of group 0, so it needs no quorum.
    func keyspaces(_ context: RequestContext) async throws -> HTTP1Response {
        let report = try await store.keyspaces(linearizable: false, context).get()
        var response = Spine_V1_KeyspacesResponse()
        response.keyspaces = sources.keyspaces.states(report).map(Self.withoutMemberDetails)
        return try .json(message: response)
    }

    func shards(of name: String, _ context: RequestContext) async throws -> HTTP1Response {
        try .json(message: await sources.shards.shards(of: name, context))
    }

    func capacity(_ context: RequestContext) async throws -> HTTP1Response {
        try .json(message: await sources.capacity.capacity(context))
    }

    /// The page has them from `cluster`, and they would be most of the response.
    private static func withoutMemberDetails(_ full: Spine_V1_KeyspaceState)
        -> Spine_V1_KeyspaceState
    {
        var state = full
        state.shards = full.shards.map(withoutMemberDetails)
        for index in state.replicas.indices {
            state.replicas[index].clientUrls = []
            state.replicas[index].memberName = ""
        }
        return state
    }
}
