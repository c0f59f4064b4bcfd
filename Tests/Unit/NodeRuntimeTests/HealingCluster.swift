import Consensus
import Primitives
import StoreAPI

@testable import MultiRaft

/// The records and the health that the planner sees. Autopilot's delay is 5 seconds, and copies end only on request.
struct HealingCluster {
    var seen: ClusterObservation
    private(set) var tracker = HealingTracker()
    private var seconds = 0
    private var revision: UInt64 = 1

    /// Nodes are numbered from 1, and `zones` has a letter for each.
    init(zones: String, groups: [[UInt64]], bytes: UInt64 = 0) {
        let nodes = (1...zones.count).map { NodeID(UInt64($0)) }
        var membership = Membership(
            members: nodes.map { ClusterMember($0, role: .voter, addresses: []) })
        membership.autopilotSeconds = 5
        let placements = groups.enumerated().map { number, holders in
            Placement(
                name: "k\(number)", group: GroupID(GroupID.firstPlaced + UInt32(number)),
                on: holders.map { NodeID($0) }, revision: 1)
        }
        // Only one member reports, so nothing moves for balance.
        var (member, usage) = (MemberUsage(nodes[0]), ClusterUsage())
        member.replicas = placements.map { .init($0.group, bytes: bytes) }
        usage.record([member], placements: placements, at: 0)
        seen = ClusterObservation(
            membership: membership, placements: placements,
            zones: Dictionary(
                uniqueKeysWithValues: zip(nodes, zones.map { ZoneID(naming: "\($0)") })),
            health: ClusterHealth(
                Dictionary(uniqueKeysWithValues: nodes.map { ($0, NodeHealth()) })), usage: usage)
    }

    var safety: ClusterSafety {
        ClusterSafety(
            seen.membership, builtIn: [], placements: seen.placements, zones: seen.zones,
            isOverridden: false, health: seen.health)
    }

    var stalls: [HealingProgress.Reason] { tracker.progress.stalls.map(\.reason) }

    func nodes(_ state: Placement.State) -> [[UInt64]] {
        seen.placements.map { $0.nodes(state).map(\.rawValue) }
    }

    mutating func set(_ health: ReplicaHealth, _ nodes: UInt64...) {
        for node in nodes { seen.health.nodes[NodeID(node)] = NodeHealth(health) }
        observe()
    }

    mutating func plan(after wait: Int = 0) {
        seconds += wait
        revision += 1
        observe()
        var planner = tracker.planner(seen)
        for next in planner.plan(revision: revision) {
            seen.placements[Int(next.group.rawValue - GroupID.firstPlaced)] = next
        }
        observe()
    }

    mutating func finishChanges() {
        for index in seen.placements.indices {
            let replicas = seen.placements[index].replicas
            seen.placements[index].replicas = replicas.filter { old in
                old.state != .leaving && !replicas.contains { $0.replaces == old.id }
            }.map { .init($0.id, on: $0.node, .serving) }
        }
    }

    /// The record that the first group's leader writes while the founders on these nodes vote.
    func recorded(voters: [UInt64]) -> Placement? {
        let placement = seen.placements[0]
        let members = placement.founders.filter { voters.contains($0.node.rawValue) }
        let view = GroupView(
            group: placement.group,
            configuration: Configuration(
                voters: JointConfiguration(incoming: members.map(\.replica)), members: members),
            index: LogIndex(1), isCommitted: true)
        let steps = placement.nextSteps(
            seeing: view, in: seen.membership, zones: seen.zones, isOverridden: false,
            health: seen.health)
        for case .record(let next) in steps { return next }
        return nil
    }

    private mutating func observe() {
        tracker.observe(seen, term: Term(1), applied: { _, _ in .zero }, at: .seconds(seconds))
    }
}
