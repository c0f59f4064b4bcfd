import Coordination
import NIOCore
import Primitives
import RPC
import RecordModel
import StoreAPI
import Telemetry
import Transactions
import WireProtocol

/// The shards of a keyspace or the partitions of a base, each reached in this process or over the peer port.
///
/// It checks no permission and audits nothing: its caller does both.
package struct KeyspaceGroups: GroupTransport {
    /// A member responds within its own request timeout, and a dead one is detected sooner.
    private static let timeout: Duration = .seconds(30)
    /// No further replica is tried after this long. Each would wait for the same leader.
    private static let patience: Duration = .seconds(5)

    private let keyspace: KeyspaceID
    private let incarnation: UInt64
    private let store: any Store
    private let connections: @Sendable (NodeID) -> RPCClient?
    private let actor: String?
    private let trace: RequestTrace?

    /// - Parameters:
    ///   - store: without access control.
    ///   - author: gives the actor of the versions, whether they are a revert's, and the trace.
    package init(
        _ map: ShardMap, store: any Store, connections: @escaping @Sendable (NodeID) -> RPCClient?,
        author: RequestContext? = nil
    ) {
        (keyspace, incarnation, trace) = (map.keyspace, map.incarnation, author?.trace)
        (self.store, self.connections) = (store, connections)
        actor =
            author?.isRevert == true
            ? Authorship(author: author?.actor, .revert).stored : author?.actor
    }

    package func send(_ call: GroupCall) async -> TransactionResponse {
        let group = keyspace.shard(call.group)
        guard store.availability(of: group)?.hasMajority != false || call.request.isLocal else {
            return .unserved
        }
        switch store.location(of: group) {
        case .here:
            let request = GroupRequest(call.request, incarnation: incarnation, actor: actor)
            return await withCheckedContinuation { continuation in
                GroupService(store: store).serve(request, in: group, trace) {
                    continuation.resume(returning: $0)
                }
            }
        case .elsewhere(let nodes): return await send(call, to: nodes, timeout: Self.timeout)
        case .unknown: return .unserved
        }
    }

    /// Sends a request for the group's lock queue to its leader, which is another member.
    package static func send(
        _ request: TransactionRequest, for group: KeyspaceID, to leader: NodeID, store: any Store,
        connections: @escaping @Sendable (NodeID) -> RPCClient?
    ) async -> TransactionResponse {
        guard let map = store.shards(of: group.whole), let number = map.number(of: group) else {
            return .unserved
        }
        return await KeyspaceGroups(map, store: store, connections: connections)
            .send(GroupCall(number, request), to: [leader], timeout: LockQueue.lease)
    }

    private func send(_ call: GroupCall, to nodes: [NodeID], timeout: Duration) async
        -> TransactionResponse
    {
        let request = GroupRequest(
            call.request, incarnation: incarnation,
            actor: actor)
        let message = ByteBuffer(bytes: request.encoded)
        guard message.readableBytes <= RequestLimits.commandBytes else {
            return .refused(.changeTooLarge(limit: RequestLimits.commandBytes))
        }
        var metadata: RPCMetadata = [
            "spine-keyspace": keyspace.name, ShardInstruction.shard.rawValue: "\(call.group)",
        ]
        if let parent = trace?.context { metadata.add(TraceContext.headerName, parent.header) }
        return await Self.firstResponse(to: request.body, from: nodes.compactMap(connections)) {
            member throws(RPCClientError) in
            try await member.unary(
                GroupService.path, message, metadata: metadata, timeout: timeout)
        }
    }

    /// Tries the members in order. A `decide` goes to the next only if it certainly had no effect.
    static func firstResponse<Member>(
        to request: TransactionRequest, from members: [Member],
        attempt: (Member) async throws(RPCClientError) -> ByteBuffer
    ) async -> TransactionResponse {
        let deadline = ContinuousClock.now + patience
        var failure = TransactionResponse.unserved
        for member in members {
            let response: TransactionResponse
            do throws(RPCClientError) {
                let bytes = Bytes(buffer: try await attempt(member))
                response = (try? TransactionResponse(decoding: bytes)) ?? .unknown
            } catch {
                // The service fails no call that it has submitted, so these two come from the router.
                let failure = MemberFailure(error)
                let isRefused = failure.cause == .noLeader || failure.cause == .overloaded
                response = failure.mayHaveHadEffect && !isRefused ? .unknown : .unserved
            }
            switch (response, request) {
            case (.unknown, .apply(.decide)): return .unknown
            case (.unknown, _): failure = .unknown
            case (.unserved, _): break
            default: return response
            }
            if .now >= deadline { break }
        }
        return failure
    }
}
