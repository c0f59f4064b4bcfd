import MultiRaft
import Primitives
import RPC
import RecordModel
import Routing
import StoreAPI
import SwiftProtobuf
import WireProtocol

/// `spine.v1.Members` (docs/operations/membership.md).
package struct MembersService: StoreService {
    private static let deadAfterSeconds: ClosedRange<UInt32> = 5...604_800
    /// A second apart. Probes take that long to show that a restarted member has caught up.
    private static let drainRetries = 3

    package let store: any Store

    package init(store: any Store) { self.store = store }

    package var methods: [String: RPCMethod] {
        [
            MethodPath.Members.get: unary(Spine_V1_MembersRequest.self) { _, call in
                Task { await respond(to: call, supposing: nil, added: nil) }
            },
            MethodPath.Members.change: unary(Spine_V1_ChangeMembersRequest.self, change),
        ]
    }

    private func change(
        _ wire: Spine_V1_ChangeMembersRequest, _ call: ServiceCall
    ) throws(EtcdError) {
        let added = NodeID(.random(in: 1 ... .max))
        let request = try self.request(wire, newID: added)
        let context = call.context(.system)
        Task {
            if case .drain(let nodes) = request {
                switch await report(afterDraining: nodes, context) {
                case .failure(let refusal): return call.fail(refusal)
                case .success(let report) where wire.dryRun:
                    return respond(to: call, with: report, added: nil)
                case .success: break
                }
            }
            if wire.dryRun {
                return await respond(to: call, supposing: .maintenance(request), added: added)
            }
            switch await store.change(.maintenance(request), context) {
            case .failure(let failure): call.fail(EtcdError(failure))
            case .success: await respond(to: call, supposing: nil, added: added)
            }
        }
    }

    private func report(
        afterDraining nodes: [NodeID], _ context: RequestContext, retries: Int = drainRetries
    ) async -> Result<MemberReport, EtcdError> {
        switch await store.memberReport(supposing: .maintenance(.drain(nodes)), context) {
        case .failure(let failure): return .failure(EtcdError(failure))
        case .success(let report):
            let stuck = report.drainedReplicas.compactMap { replica -> String? in
                guard nodes.contains(replica.node), replica.blocksDrain,
                    let obstacle = replica.obstacle
                else { return nil }
                return
                    "keyspace \(replica.keyspace) would lose its majority, and its replica on member "
                    + "\(replica.node) cannot move: \(obstacle.explanation)"
            }
            guard let first = stuck.first else { return .success(report) }
            if retries > 0,
                report.health.nodes.values.contains(where: { $0.replicas.values.contains(.behind) })
            {
                try? await Task.sleep(for: .seconds(1))
                return await self.report(afterDraining: nodes, context, retries: retries - 1)
            }
            let more = stuck.count > 1 ? " (and \(stuck.count - 1) more replicas)" : ""
            return .failure(
                .precondition(
                    "nothing was drained: \(first)\(more). Start or undrain its other members, or add a storage member"
                ))
        }
    }

    private func request(
        _ wire: Spine_V1_ChangeMembersRequest, newID: NodeID
    ) throws(EtcdError) -> MaintenanceRequest {
        switch wire.change {
        case .drain(let drain):
            guard (1...Membership.membersMax).contains(drain.ids.count) else {
                throw .malformed("a drain must name 1 to \(Membership.membersMax) members")
            }
            let nodes = drain.ids.map { NodeID($0) }
            return drain.undo ? .undrain(nodes) : .drain(nodes)
        case .replace(let replace):
            let old = NodeID(replace.id)
            switch (replace.peerUrls.isEmpty, replace.learnerID) {
            case (true, 0): return .replace(old, by: .inPlace(newID))
            case (true, let learner): return .replace(old, by: .learner(NodeID(learner)))
            case (false, 0):
                return .replace(
                    old,
                    by: .new(newID, addresses: try store.normalized(peerURLs: replace.peerUrls)))
            default: throw .malformed("a replacement takes peer URLs or a learner, not both")
            }
        case .addStandby(let standby):
            return .addStandby(newID, addresses: try store.normalized(peerURLs: standby.peerUrls))
        case .addStorage(let storage):
            return .addStorage(newID, addresses: try store.normalized(peerURLs: storage.peerUrls))
        case .autopilot(let autopilot):
            let (seconds, range) = (autopilot.deadAfterSeconds, Self.deadAfterSeconds)
            guard seconds == 0 || range.contains(seconds) else {
                throw .malformed(
                    "autopilot waits from \(range.lowerBound) seconds to 7 days, not \(seconds) seconds"
                )
            }
            return .autopilot(deadAfterSeconds: seconds == 0 ? nil : seconds)
        case nil: throw .malformed("the request names no change that this release supports")
        }
    }

    private func respond(
        to call: ServiceCall, supposing request: MembershipRequest?, added: NodeID?
    ) async {
        switch await store.memberReport(supposing: request, call.context(.system)) {
        case .failure(let failure): call.fail(EtcdError(failure))
        case .success(let report): respond(to: call, with: report, added: added)
        }
    }

    private func respond(to call: ServiceCall, with report: MemberReport, added: NodeID?) {
        var response = Spine_V1_MembersResponse()
        response.members = report.membership.members.map { Spine_V1_MemberState($0, report) }
        response.autopilotDeadAfterSeconds = report.membership.autopilotSeconds ?? 0
        response.addedID = added.flatMap(report.membership.member)?.node.rawValue ?? 0
        let zones = Set(report.records.map(\.zone)).sorted().filter { !$0.isEmpty }
        response.groups = report.safety.groups.map { Spine_V1_GroupSafety($0, zones: zones) }
        response.healing = Spine_V1_HealingProgress(report.healing)
        call.succeed(response)
    }
}

extension EtcdError {
    fileprivate init(_ failure: MembershipFailure) {
        switch failure {
        case .refused(let refusal): self.init(refusal)
        case .node(let error): self.init(error)
        }
    }
}

extension DrainedReplica.Obstacle {
    fileprivate var explanation: String {
        switch self {
        case .noTarget: "no other running, undrained member has free space and no replica of it yet"
        case .zoneLoss: "no other member of its zone can take it"
        case .degraded: "a replica of the keyspace is not running or not healthy"
        }
    }
}

extension Spine_V1_MemberState {
    fileprivate init(_ member: ClusterMember, _ report: MemberReport) {
        self.init()
        let record = report.records.first { $0.id == member.node }
        id = member.node.rawValue
        name = record?.name ?? ""
        zone = record?.zone ?? ""
        peerUrls = member.addresses
        role =
            switch member.role {
            case .voter: .voter
            case .learner: member.isStorage ? .storage : member.isStandby ? .standby : .learner
            case .leaving: .leaving
            }
        drained = member.isDrained
        reachable = report.reachable.contains(member.node)
        health = report.health[member.node].overall.rawValue
        replaces = member.replaces?.rawValue ?? 0
        leads = report.leaders.filter { $0.value == member.node }.map { "\($0.key)" }.sorted()
        quarantined = report.quarantined[member.node]?.map(\.name) ?? []
        remaining = report.drainedReplicas.filter { $0.node == member.node }.map { replica in
            .with {
                ($0.keyspace, $0.obstacle) = (replica.keyspace, replica.obstacle?.explanation ?? "")
                $0.neededForMajority = replica.isNeededForMajority
            }
        }
    }
}

extension Spine_V1_GroupSafety {
    /// - Parameter zones: the names of all zones.
    fileprivate init(_ group: ClusterSafety.Group, zones: [String]) {
        self.init()
        name = group.name
        voters = group.safety.voters.map { voter in
            .with { ($0.memberID, $0.health) = (voter.node.rawValue, voter.health.rawValue) }
        }
        zonesRequired = UInt32(group.safety.zonesRequired)
        available = group.safety.isAvailable
        neededMembers = group.safety.neededMembers.map(\.rawValue)
        let needed = group.safety.neededZones
        neededZones = zones.filter { needed.contains(ZoneID(naming: $0)) }
    }
}

extension Spine_V1_HealingProgress {
    fileprivate init(_ progress: HealingProgress) {
        self.init()
        done = UInt32(clamping: progress.done)
        left = UInt32(progress.left)
        copying = UInt32(progress.copying)
        bytesLeft = progress.bytesLeft
        if let seconds = progress.secondsLeft { secondsLeft = seconds }
        stalls = progress.stalls.map { stall in
            .with {
                ($0.reason, $0.explanation) = (stall.reason.rawValue, stall.reason.explanation)
                $0.keyspaces = stall.keyspaces
            }
        }
    }
}
