import Consensus
import MultiRaft
import Primitives

/// Reconcilers on the nodes of a `World`, and the record that group 0 holds for them.
///
/// Fault model: whoever leads the first group, or believes to, is a reconciler. It acts on an
/// old look at the groups, stops between any two of its steps, and its orders are lost, repeated
/// or late. The record changes only where it is what its writer had read.
final class MembershipWorld {
    let world: World
    private(set) var record: Membership
    private var version = 1
    /// How the groups stood when each node last looked.
    private var looks: [Int: [GroupView]] = [:]
    private var late: [(order: GroupOrder, at: Int)] = []
    /// Where removals of voters were taken into a log.
    private var removals: [GroupID: LogIndex] = [:]
    private var committed: [GroupID: LogIndex] = [:]
    private(set) var violations: [String] = []
    /// Where members stand, of those that have said so.
    var zones: [NodeID: ZoneID] = [:]
    var isHurting = false
    private(set) var kills = 0

    init(_ world: World, founders: Int) {
        self.world = world
        record = Membership(
            members: (1...founders).map {
                ClusterMember(NodeID(UInt64($0)), role: .voter, addresses: ["n\($0)"])
            })
    }

    func ask(_ request: MembershipRequest) throws(MembershipRefusal) {
        let all = Set(world.ids.map { NodeID(UInt64($0)) })
        record = try record.granting(
            request, MembershipHealth(started: all, alive: all, isInStep: true, zones: zones))
        version += 1
    }

    func tick() {
        world.tickAll()
        note()
        // Looks in a row find what the one before has begun and nobody has committed.
        for _ in 0..<(isHurting ? 4 : 1) {
            for id in world.running
            where world[id].multi!.group(world.groupIDs[0])!.role == .leader { reconcile(id) }
        }
        let due = late
        late = []
        for item in due { deliver(item.order, at: item.at) }
    }

    private func reconcile(_ id: Int) {
        // Looked at some time ago, perhaps; the record is read as of now.
        let views = !isHurting || world.chance(70) ? world[id].multi!.views : looks[id]
        looks[id] = world[id].multi!.views
        guard let views else { return }
        let copy = (record: record, version: version)
        let first = world.groupIDs[0]
        if let successor = copy.record.successor(
            of: NodeID(UInt64(id)), seeing: views, ready: world[id].multi!.nodesInStep(in: first))
        {
            var outcome: TransferOutcome?
            world.event(id) {
                outcome = $0.transfer(first, to: $0.replica(of: successor, in: first))
            }
            if case .begun = outcome { return }
        }
        let steps = copy.record.nextSteps(
            seeing: views, zones: zones, isOverridden: isOverridden(seenFrom: id))
        for step in steps {
            if isHurting, world.chance(10) {
                kills += 1
                world.crash(id)
                return
            }
            switch step {
            case .record(let next):
                guard copy.version == version else { continue }
                record = next
                version += 1
            case .order(let order):
                let multi = world[id].multi!
                guard let leader = multi.group(order.group)!.leader,
                    let node = multi.node(of: leader, in: order.group)
                else { continue }
                if isHurting, world.chance(20) { continue }
                if isHurting, world.chance(20) { late.append((order, Int(node.rawValue))) }
                deliver(order, at: Int(node.rawValue))
            }
        }
    }

    /// As group 0 has it now: it is read after the groups were looked at.
    private func isOverridden(seenFrom id: Int) -> Bool {
        let first = world.groupIDs[0]
        return rule(of: first, at: world.leader(of: first) ?? id).isOverridden
    }

    private func rule(of group: GroupID, at id: Int) -> ZoneRule {
        world[id].multi!.view(of: group)!.configuration.zoneRule
    }

    /// An operator's order to the first group alone: the others are to follow it.
    func overrideZoneRule(_ isOverridden: Bool) {
        let first = world.groupIDs[0]
        guard let leader = world.leader(of: first) else { return }
        var rule = rule(of: first, at: leader)
        guard rule.isOverridden != isOverridden else { return }
        rule.isOverridden = isOverridden
        let basis = world[leader].multi!.view(of: first)!.index
        world.event(leader) {
            _ = $0.carryOut(
                GroupOrder(group: first, basis: basis, change: .arrange([], rule)),
                wallClock: 1_000)
        }
    }

    /// The rule that all groups have committed; nil while they differ.
    var zoneRule: ZoneRule? {
        var rules: Set<ZoneRule> = []
        for group in world.groupIDs {
            guard let id = world.leader(of: group), let view = world[id].multi!.view(of: group),
                view.isSettled
            else { return nil }
            rules.insert(view.configuration.zoneRule)
        }
        return rules.count == 1 ? rules.first : nil
    }

    private func deliver(_ order: GroupOrder, at id: Int) {
        if isHurting, world.chance(30) {
            late.append((order, id))
            return
        }
        var outcome: OrderOutcome?
        world.event(id) { outcome = $0.carryOut(order, wallClock: 1_000) }
        note()
        guard outcome == .taken, case .remove = order.change else { return }
        for (group, index) in removals
        where group != order.group && committed[group, default: .zero] < index {
            violations.append(
                "group \(order.group) loses a voter while the removal at \(index) of group "
                    + "\(group) is not committed")
        }
        removals[order.group] = world[id].multi!.group(order.group)!.configurationIndex
    }

    /// Of all configurations that a group ever had, those that name a replica come in one piece: a
    /// removed one never returns. `Registration` relies on it.
    var returned: [String] {
        world.groupIDs.flatMap { group in
            let id = world.leader(of: group)!
            let configurations = world[id].disks[group]!.configurations.map(\.configuration)
            return Set(configurations.flatMap(\.replicas)).filter { replica in
                let isNamed = configurations.map { $0.member(replica) != nil }
                return zip([false] + isNamed, isNamed).count { !$0 && $1 } > 1
            }.map { "replica \($0) returned to group \(group)" }
        }
    }

    private func note() {
        for id in world.running {
            for group in world.groupIDs {
                let index = world[id].multi!.group(group)!.commitIndex
                committed[group] = max(committed[group, default: .zero], index)
            }
        }
    }

    /// Whether every group has the members that are desired, as its leader has it.
    var isReached: Bool {
        guard record.members.allSatisfy({ $0.role != .leaving }) else { return false }
        return world.groupIDs.allSatisfy { group in
            guard let id = world.leader(of: group) else { return false }
            let raft = world[id].multi!.group(group)!
            func ids(_ role: ClusterMember.Role) -> [ReplicaID] {
                record.members.filter { $0.role == role }.map { ReplicaID($0.node.rawValue) }
            }
            return raft.configurationIndex <= raft.commitIndex && !raft.configuration.voters.isJoint
                && raft.configuration.voters.incoming == ids(.voter)
                && raft.configuration.learners == ids(.learner)
        }
    }
}
