import Consensus
import MultiRaft
import Primitives

// The leader of group 0, or a node that believes to be it, plans. An operator keeps giving it reasons to.
extension World {
    /// Microseconds of silence after which a node counts as down.
    static let downAfter: UInt64 = 700_000
    /// Measurements age this many times faster than virtual time passes, because a run lasts seconds.
    private static let usageSpeed = 100.0

    func plan(at node: Node, _ records: PlacementSnapshot) {
        guard node.core?.group(.system)?.role == .leader else {
            node.placement.silentSince = [:]
            return
        }
        var planner = planner(at: node, records)
        let moves = planner.planLeaders(preferring: placing?.preferred ?? .unknown)
        node.placement.usage.noteOrdered(moves)
        for move in moves {
            let leader = nodes[Int(move.from.rawValue) - 1]
            if reaches(node, leader) { post(.leaderMove(move), to: leader) }
        }
        for placement in planner.plan(revision: records.revision) {
            write(placement, over: records, at: node)
        }
    }

    func transferLeadership(for move: LeaderMove, at node: Node) {
        var hasBegun = false
        tell(node) { hasBegun = $0.transferLeadership(for: move) }
        guard hasBegun, let place = node.place(of: move.group, specs) else { return }
        reach(.leaderBalanced)
        node.seats[place].transferAskedIn = move.term
    }

    func planner(at node: Node, _ records: PlacementSnapshot) -> PlacementPlanner {
        node.placement.usage.record(
            nodes.filter { reaches(node, $0) }.map(measure), placements: records.placements,
            at: Double(now) / 1e6 * Self.usageSpeed)
        let members = nodes.map { member in
            let since = reaches(node, member) ? nil : node.placement.silentSince[member.id] ?? now
            node.placement.silentSince[member.id] = since
            let marked = placing?.marked.flatMap { $0.node == member.id ? $0.condition : nil }
            let silent = since.map { now - $0 >= Self.downAfter }
            let condition: PlacementPlanner.Node.Condition =
                marked == .leaving
                ? .leaving : silent.map { $0 ? .down : .idle } ?? marked ?? .available
            return PlacementPlanner.Node(member.id, zone: member.zone, condition)
        }
        return PlacementPlanner(
            nodes: members, placements: records.placements, usage: node.placement.usage)
    }

    private func reaches(_ from: Node, _ to: Node) -> Bool {
        to.isUp && to.pausedUntil <= now && !network.isCut(from.number, to.number)
            && !network.isCut(to.number, from.number)
    }

    /// The leader serves all requests of its group.
    private func measure(_ node: Node) -> MemberUsage {
        var usage = MemberUsage(node.id)
        for seat in node.seats where seat.isRunning {
            guard let demand = placing?.demands[spec(seat).id], let noise = placing?.noise() else {
                continue
            }
            let leads = seat.last?.role == .leader
            usage.replicas.append(
                MemberUsage.Replica(
                    spec(seat).id, bytes: UInt64(Double(demand.bytes) * noise),
                    requestsPerSecond: leads ? demand.requestsPerSecond * noise : 0,
                    leaderTerm: leads ? seat.last?.term : nil))
        }
        return usage
    }

    /// The operator drains or removes another node, prefers another zone, or a group's demand changes.
    func disturbPlacements() {
        let node = deedChance.pick(nodes)
        switch deedChance.below(6) {
        case 0, 1:
            let removes = placing?.removesMembers == true && deedChance.below(2) == 0
            placing?.marked = (node.id, removes ? .leaving : .drained)
        case 2: placing?.marked = nil
        case 3: placing?.preferred = deedChance.below(2) == 0 ? node.zone : .unknown
        default: placing?.drawDemand(of: deedChance.pick(specs.map(\.id).filter(\.isPlaced)))
        }
    }
}
