import MultiRaft
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import WireProtocol

/// `spine.v1.Capacity` (docs/operations/capacity.md).
package struct CapacityService: StoreService {
    package let store: any Store
    private let balancing: BalancingService

    package init(store: any Store, balancing: BalancingService) {
        self.store = store
        self.balancing = balancing
    }

    package var methods: [String: RPCMethod] {
        let get = unary(Spine_V1_CapacityRequest.self) { wire, call throws(EtcdError) in
            guard wire.targetPercent <= 100 else {
                throw .malformed("the target is from 1 to 100 percent, not \(wire.targetPercent)")
            }
            let target =
                wire.targetPercent == 0
                ? CapacityEstimate.targetPercentDefault : Int(wire.targetPercent)
            Task {
                do throws(EtcdError) {
                    call.succeed(try await capacity(targetPercent: target, call.context(.system)))
                } catch {
                    call.fail(error)
                }
            }
        }
        return [MethodPath.Capacity.get: get]
    }

    /// From the last poll of the members, which may be some seconds old.
    package var usage: ClusterUsage { balancing.usage.cluster }

    package func capacity(
        targetPercent: Int = CapacityEstimate.targetPercentDefault, _ context: RequestContext
    ) async throws(EtcdError) -> Spine_V1_CapacityResponse {
        let report = try await store.keyspaces(linearizable: false, context)
            .mapError { EtcdError($0) }.get()
        _ = await balancing.poll(sharing: [])
        let (usage, estimate) = (
            balancing.usage.cluster, balancing.usage.estimate(targetPercent: targetPercent)
        )
        var response = Spine_V1_CapacityResponse()
        response.targetPercent = UInt32(targetPercent)
        (response.nodes, response.nodesNeeded) = (
            UInt32(estimate.nodes), UInt32(estimate.nodesNeeded)
        )
        response.disk = Self.wire(estimate.disk)
        (response.cpu, response.apply) = (Self.wire(estimate.cpu), Self.wire(estimate.apply))
        response.members = report.membership.members.map { Self.member($0.node, usage, report) }
        response.groups = estimate.groups.compactMap { Self.wire($0, report) }
        return response
    }

    private static func member(_ node: NodeID, _ usage: ClusterUsage, _ report: KeyspaceReport)
        -> Spine_V1_MemberCapacity
    {
        let record = report.records.first { $0.id == node }
        var wire = Spine_V1_MemberCapacity()
        (wire.id, wire.name, wire.zone) = (node.rawValue, record?.name ?? "", record?.zone ?? "")
        guard let member = usage.member(node) else { return wire }
        (wire.measured, wire.diskTotalBytes) = (true, member.diskTotalBytes)
        (wire.disk.used, wire.disk.capacity) = (Double(member.dataBytes), member.usableBytes)
        (wire.cpu.used, wire.cpu.capacity) = (member.coresUsed, member.cores)
        (wire.apply.used, wire.apply.capacity) = (member.applyBusy, 1)
        wire.replicas = UInt32(member.replicas.count)
        wire.leaders = UInt32(member.replicas.count { usage.groups[$0.group]?.leader == node })
        return wire
    }

    private static func wire(_ resource: CapacityEstimate.Resource) -> Spine_V1_ResourceUse {
        var wire = Spine_V1_ResourceUse()
        (wire.used, wire.capacity) = (resource.used, resource.capacity)
        wire.capacityAfterZoneLoss = resource.capacityAfterZoneLoss ?? 0
        wire.nodesNeeded = UInt32(resource.nodesNeeded)
        return wire
    }

    /// nil for a keyspace that was created during the poll.
    private static func wire(_ group: CapacityEstimate.Group, _ report: KeyspaceReport)
        -> Spine_V1_GroupCapacity?
    {
        let name =
            group.id.isPlaced
            ? report.placements.first { $0.group == group.id }?.name
            : KeyspaceID(group: group.id).name
        guard let name else { return nil }
        var wire = Spine_V1_GroupCapacity()
        (wire.name, wire.keyspace) = (name, KeyspaceID(nameOrShard: name)?.whole.name ?? name)
        (wire.bytes, wire.requestsPerSecond) = (group.bytes, group.requestsPerSecond)
        (wire.tooLarge, wire.tooBusy) = (group.isTooLarge, group.isTooBusy)
        wire.replicas = group.replicas.map { replica in
            var wire = Spine_V1_ReplicaCapacity()
            (wire.memberID, wire.bytes, wire.cores) = (
                replica.node.rawValue, replica.bytes, replica.cores
            )
            return wire
        }
        return wire
    }
}
