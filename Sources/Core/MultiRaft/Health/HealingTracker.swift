import Primitives

/// What one member knows of the cluster at one moment.
package struct ClusterObservation: Sendable {
    package var membership: Membership
    package var placements: [Placement]
    /// Of the members that have started.
    package var zones: [NodeID: ZoneID]
    /// Whether the zone rule is.
    package var isOverridden: Bool
    package var health: ClusterHealth
    package var usage: ClusterUsage?

    package init(
        membership: Membership, placements: [Placement], zones: [NodeID: ZoneID],
        isOverridden: Bool = false, health: ClusterHealth, usage: ClusterUsage? = nil
    ) {
        self.membership = membership
        self.placements = placements
        self.zones = zones
        self.isOverridden = isOverridden
        self.health = health
        self.usage = usage
    }
}

/// The part of healing that depends on time: how long members have been unhealthy, which copies are stuck, and how fast
/// the others end. Every member keeps one, so that any can report. Only the leader of group 0 acts on it.
package struct HealingTracker: Sendable {
    /// A member that has been unhealthy for this long loses the replicas that are joining there.
    package static let downAfterSeconds: UInt64 = 30
    /// A copy is given up after this long without progress, and a second more for each MiB, because a snapshot shows
    /// none until it is installed. Each failure of a group doubles the time, so a slow copy ends too.
    package static let copyTimeout: Duration = .seconds(60)
    private static let doublingsMax = 6

    private struct Copy {
        var replica: ReplicaID
        var applied: LogIndex
        var progressAt: Duration
    }

    package private(set) var progress = HealingProgress()
    private var term: Term?
    private var down = SilenceTracker()
    private var delay = SilenceTracker()
    private var unhealthySeconds: [NodeID: UInt64] = [:]
    private var lost: Set<NodeID> = []
    private var copies: [GroupID: Copy] = [:]
    /// Of each group, one serving replica that is behind.
    private var laggards: [GroupID: Copy] = [:]
    private var stuck: [GroupID: NodeID] = [:]
    private var failures: [GroupID: PlacementPlanner.FailedCopy] = [:]
    /// Since the first copy of this repair began, without the time in which all were stalled.
    private var spent = (time: Duration.zero, work: 0.0)
    private var observedAt = Duration.zero

    package init() {}

    /// Time alone changes nothing.
    package var isIdle: Bool {
        unhealthySeconds.isEmpty && copies.isEmpty && laggards.isEmpty && progress.left == 0
    }

    /// Call it about once a second.
    ///
    /// - Parameters:
    ///   - term: of group 0; nil without a leader. Each starts the delays anew: a member that was cut off has heard nobody.
    ///   - applied: the applied index of a node's replica.
    package mutating func observe(
        _ seen: ClusterObservation, term: Term?, applied: (NodeID, GroupID) -> LogIndex,
        at now: Duration
    ) {
        if term == nil || term != self.term {
            (self.term, down, delay, copies) = (term, SilenceTracker(), SilenceTracker(), [:])
            laggards = [:]
        }
        let healthy = seen.health.healthy
        unhealthySeconds = down.observe(seen.membership, reachable: healthy, at: now)
        lost = delay.observeLost(seen.membership, reachable: healthy, zones: seen.zones, at: now)
        observeCopies(seen, applied, at: now)
        observeLaggards(seen, applied, at: now)
        measure(planner(seen).healing(in: seen), at: now)
    }

    /// - Parameter seen: may be newer than the last observation.
    package func planner(_ seen: ClusterObservation) -> PlacementPlanner {
        let nodes = seen.membership.members.map {
            PlacementPlanner.Node(
                $0.node, zone: seen.zones[$0.node] ?? .unknown, condition(of: $0, seen),
                health: seen.health[$0.node])
        }
        var planner = PlacementPlanner(nodes: nodes, placements: seen.placements, usage: seen.usage)
        planner.zonesMin = seen.isOverridden ? 1 : seen.membership.zonePolicy.zonesMin
        planner.failures = failures
        if seen.rebuilds { planner.stuck = stuck }
        return planner
    }

    private func condition(of member: ClusterMember, _ seen: ClusterObservation)
        -> PlacementPlanner.Node.Condition
    {
        let health = seen.health[member.node].overall
        if member.role == .leaving { return .leaving }
        if member.isDrained, health != .unreachable { return .drained }
        if health == .healthy {
            let isHolder = member.role == .voter || member.isStorage
            return isHolder && seen.zones[member.node] != nil ? .available : .idle
        }
        if lost.contains(member.node), !member.isDrained, seen.rebuilds { return .lost }
        return unhealthySeconds[member.node, default: 0] >= Self.downAfterSeconds ? .down : .idle
    }

    private mutating func observeCopies(
        _ seen: ClusterObservation, _ applied: (NodeID, GroupID) -> LogIndex, at now: Duration
    ) {
        let (before, failed) = (copies, failures)
        (copies, failures) = ([:], [:])
        for placement in seen.placements where !placement.isDeleted {
            let group = placement.group
            // Replica IDs ascend, so a later replica that serves is a copy that has succeeded.
            if let failure = failed[group],
                !placement.replicas.contains(where: {
                    $0.state == .serving && $0.id >= failure.replica
                })
            {
                failures[group] = failure
            }
            guard let new = placement.replicas.first(where: { $0.state == .joining }) else {
                continue
            }
            var copy = Copy(replica: new.id, applied: applied(new.node, group), progressAt: now)
            // Once it has caught up, only its promotion is progress.
            if let last = before[group], last.replica == new.id,
                last.applied >= copy.applied
                    || last.applied > .zero && seen.health[new.node][group] != .behind
            {
                copy.progressAt = last.progressAt
            }
            copies[group] = copy
            let count = failures[group]?.count ?? 0
            let allowed = Self.timeToCopy(group, seen)
            if failures[group]?.replica != new.id,
                now - copy.progressAt >= allowed * (1 << min(count, Self.doublingsMax))
            {
                failures[group] = .init(replica: new.id, node: new.node, count: count + 1)
            }
        }
    }

    private static func timeToCopy(_ group: GroupID, _ seen: ClusterObservation) -> Duration {
        copyTimeout + .seconds((seen.usage?.groups[group]?.bytes ?? 0) >> 20)
    }

    /// A replica may be fetching a snapshot, so it gets the time of a copy besides autopilot's delay.
    private mutating func observeLaggards(
        _ seen: ClusterObservation, _ applied: (NodeID, GroupID) -> LogIndex, at now: Duration
    ) {
        let before = laggards
        (laggards, stuck) = ([:], [:])
        guard let delay = seen.membership.autopilotSeconds else { return }
        for placement in seen.placements {
            let group = placement.group
            let found = placement.replicas.first {
                $0.state == .serving && seen.health[$0.node][group] == .behind
                    && seen.membership.member($0.node)?.isDrained == false
            }
            guard let found else { continue }
            var state = Copy(
                replica: found.id, applied: applied(found.node, group), progressAt: now)
            if let last = before[group], last.replica == found.id, last.applied == state.applied {
                state = last
            }
            laggards[group] = state
            if now - state.progressAt >= .seconds(delay) + Self.timeToCopy(group, seen) {
                stuck[group] = found.node
            }
        }
    }

    private mutating func measure(_ found: HealingProgress, at now: Duration) {
        var next = found
        defer { (progress, observedAt) = (next, now) }
        guard next.left > 0 else { return spent = (.zero, 0) }
        next.done = progress.done
        if progress.work > 0 {
            spent.time += now - observedAt
            if next.left < progress.left {
                next.done += progress.left - next.left
                spent.work += max(0, progress.work - next.work)
            }
        }
        guard spent.work > 0, next.work > 0 else { return }
        next.secondsLeft = UInt64(
            min(1e9, spent.time / .seconds(1) * next.work / spent.work).rounded(.up))
    }
}

extension ClusterObservation {
    /// Whether autopilot rebuilds the replicas of unhealthy members.
    var rebuilds: Bool { membership.autopilotSeconds != nil }
}
