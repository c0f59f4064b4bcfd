import Consensus
import MultiRaft
import NIOCore
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import Threading
import WireProtocol

/// Both sides of `spine.v1.Balancing`: the leader of group 0 polls the members' measurements, and sends out the planner's
/// transfers of leadership (docs/operations/capacity.md).
package struct BalancingService: StoreService {
    private static let pollInterval: Duration = .seconds(5)
    /// A member that has just become reachable is polled this often until it responds, for two `pollInterval`s at most.
    private static let checkInterval: Duration = .seconds(1)
    private static let timeout: Duration = .seconds(2)

    /// Without access control.
    package let store: any Store
    let usage: any UsageAccounting
    private let connections: @Sendable (NodeID) -> RPCClient?

    /// - Parameter connections: to each member's server for forwarded calls.
    package init(
        store: any Store, usage: any UsageAccounting,
        connections: @escaping @Sendable (NodeID) -> RPCClient?
    ) {
        self.store = store
        self.usage = usage
        self.connections = connections
    }

    /// For the peer port only.
    package var methods: [String: RPCMethod] {
        [
            MethodPath.Balancing.measure: unary(Spine_V1_MeasureRequest.self) { wire, call in
                Task {
                    if !wire.members.isEmpty { usage.record(wire.members.map { MemberUsage($0) }) }
                    guard let own = await usage.measure() else {
                        return call.fail(NodeError.stopping)
                    }
                    call.succeed(own.wire)
                }
            },
            MethodPath.Balancing.transferLeader: unary(Spine_V1_BalanceLeaderRequest.self) {
                wire, call in
                let move = LeaderMove(
                    group: GroupID(wire.group), from: store.member, term: Term(wire.term),
                    to: NodeID(wire.targetMemberID))
                Task {
                    var response = Spine_V1_BalanceLeaderResponse()
                    response.begun = await usage.transferLeadership(for: move)
                    call.succeed(response)
                }
            },
        ]
    }

    /// Until the task is cancelled.
    package func run() async {
        let loop = LeaderLoop(every: Self.checkInterval) { store.status(of: .system)?.ledTerm }
        var (polledAt, changedAt) = (ContinuousClock.now, ContinuousClock.now)
        await loop.run(remembering: (polled: [MemberUsage](), reachable: Set<NodeID>())) { known in
            let (now, found) = (ContinuousClock.now, usage.reachable)
            if found != known.reachable { (known.reachable, changedAt) = (found, now) }
            let awaitsMember =
                now - changedAt < Self.pollInterval * 2
                && !found.isSubset(of: known.polled.map(\.node))
            guard awaitsMember || now - polledAt >= Self.pollInterval else { return }
            known.polled = await poll(sharing: known.polled)
            polledAt = now
            for move in await usage.planLeaders() { await send(move) }
        }
    }

    /// Measures all reachable members, and records the results.
    ///
    /// - Parameters:
    ///   - earlier: measurements for the others to record.
    ///   - only: leaves out all other members.
    func poll(sharing earlier: [MemberUsage], only: Set<NodeID>? = nil) async -> [MemberUsage] {
        var building = Spine_V1_MeasureRequest()
        building.members = earlier.map(\.wire)
        let request = building
        let polled = await withTaskGroup(of: MemberUsage?.self) { tasks in
            for node in usage.reachable where only?.contains(node) != false {
                tasks.addTask {
                    guard node != store.member else { return await usage.measure() }
                    let response: Spine_V1_MemberMeasurement? = await call(
                        MethodPath.Balancing.measure, request, at: node)
                    return response.flatMap { $0.memberID == node.rawValue ? MemberUsage($0) : nil }
                }
            }
            var polled: [MemberUsage] = []
            for await member in tasks { if let member { polled.append(member) } }
            return polled
        }
        usage.record(polled)
        return polled
    }

    /// The next poll shows the outcome.
    private func send(_ move: LeaderMove) async {
        var request = Spine_V1_BalanceLeaderRequest()
        (request.group, request.term) = (move.group.rawValue, move.term.rawValue)
        request.targetMemberID = move.to.rawValue
        let _: Spine_V1_BalanceLeaderResponse? = await call(
            MethodPath.Balancing.transferLeader, request, at: move.from)
    }

    /// nil if the member does not respond: it may be starting, stopping or cut off.
    private func call<Response: SwiftProtobuf.Message>(
        _ path: String, _ request: some SwiftProtobuf.Message, at node: NodeID
    ) async -> Response? {
        guard let client = connections(node), let bytes: [UInt8] = try? request.serializedBytes(),
            let response = try? await client.unary(
                path, ByteBuffer(bytes: bytes), timeout: Self.timeout)
        else { return nil }
        return try? Response(serializedBytes: Array(response.readableBytesView))
    }
}
