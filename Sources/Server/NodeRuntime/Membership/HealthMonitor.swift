import Consensus
import MultiRaft
import PeerProtocol
import Primitives
import RecordModel
import StoreAPI
import Synchronization
import Threading

/// This member's view of every replica's health, of what each group can lose, and of the repairs
/// (docs/operations/health.md). It reads no disk and needs no quorum. Any thread.
final class HealthMonitor: NodeComponent {
    private typealias Positions = [GroupID: ProgressWatch.Position]

    let context: NodeContext
    let usage: UsageBoard
    private let roster: PeerRoster
    private let levels: LevelTracker
    private let peers: PeerHealth
    private let links: LinkMonitor
    private let reports = Mutex<[NodeID: [PeerProbe.Position]]>([:])
    private let voterReports = Mutex<[NodeID: [VotersInForce]]>([:])
    private let changing = Mutex<(revision: UInt64?, groups: [GroupID])>((nil, []))
    private let watch = Mutex(ProgressWatch())
    private let tracker = Mutex(HealingTracker())
    /// Members that have failed to confirm their progress: the index of group 0 that each must still apply.
    private let unconfirmed = Mutex<[NodeID: (index: LogIndex, until: ContinuousClock.Instant)]>([:]
    )
    private let isOverridden = Atomic(false)

    init(
        _ context: NodeContext, roster: PeerRoster, levels: LevelTracker, peers: PeerHealth,
        links: LinkMonitor
    ) {
        self.context = context
        self.roster = roster
        self.levels = levels
        self.peers = peers
        self.links = links
        usage = UsageBoard(roster: roster)
    }

    /// - Parameter positions: of all the member's replicas; empty if the probe has none.
    func received(_ positions: [PeerProbe.Position], from node: NodeID) {
        if !positions.isEmpty { reports.withLock { $0[node] = positions } }
    }

    func received(voters: [VotersInForce], from node: NodeID) {
        voterReports.withLock { $0[node] = voters.isEmpty ? nil : voters }
    }

    /// Of this member's groups that are changing theirs.
    var voters: [VotersInForce] { voterReports.withLock { $0[id] ?? [] } }

    /// The newest report that one of these members has of the group.
    func voters(of group: GroupID, reportedBy nodes: [NodeID]) -> VotersInForce? {
        let reports = voterReports.withLock { $0 }
        return nodes.compactMap { reports[$0]?.first { $0.group == group } }
            .max { $0.index < $1.index }
    }

    /// It has an open connection to this member, and has probed it lately.
    func isReachable(_ node: NodeID) -> Bool { node == id || levels.offer(of: node) != nil }

    func quarantined(on node: NodeID) -> [GroupID] {
        node == id ? board.quarantined : peers.quarantined(on: node)
    }

    var health: ClusterHealth {
        let (watch, sick) = (watch.withLock { $0 }, context.conditions.sick)
        var health = ClusterHealth()
        for node in roster.current.membership.members.map(\.node) where isReachable(node) {
            health.nodes[node] = watch.health(
                of: node, reported: ReplicaHealth(sick[node]), quarantined: quarantined(on: node))
        }
        for (node, owed) in unconfirmed.withLock({ $0 })
        where health[node].overall == .healthy && .now < owed.until
            && !hasApplied(owed.index, on: node)
        {
            health.nodes[node]?.overall = .behind
        }
        health.cuts = links.cuts
        health.adopt(voterReports.withLock { $0 })
        return health
    }

    /// In group 0, by the member's latest probe.
    func hasApplied(_ index: LogIndex, on node: NodeID) -> Bool {
        reports.withLock { $0[node] }?.contains { $0.group == .system && $0.appliedIndex >= index }
            ?? false
    }

    /// Counts the members as behind until they apply the index. The mark expires once their own checks and
    /// `ProgressWatch` have had the time to find the cause.
    func noteUnconfirmed(_ nodes: [NodeID], at index: LogIndex) {
        let now = ContinuousClock.now
        unconfirmed.withLock { marks in
            marks = marks.filter { now < $0.value.until }
            for node in nodes { marks[node] = (index, now + ProgressWatch.lagMax) }
        }
    }

    var unfitness: Unfitness? {
        Unfitness(
            of: id, sickness: context.conditions.sick[id],
            paused: context.conditions.isolation.paused, membership: roster.current.membership,
            health: health, safety: safety)
    }

    var observation: ClusterObservation {
        observation(of: roster.current.membership, roster.allPlacements, roster.zones)
    }

    func observation(
        of membership: Membership, _ placements: [Placement], _ zones: [NodeID: ZoneID]
    ) -> ClusterObservation {
        ClusterObservation(
            membership: membership, placements: placements, zones: zones,
            isOverridden: isOverridden.load(ordering: .relaxed), health: health,
            usage: usage.current)
    }

    var safety: ClusterSafety { observation.safety }
    var healing: HealingProgress { tracker.withLock { $0.progress } }

    func planner(_ seen: ClusterObservation) -> PlacementPlanner {
        tracker.withLock { $0 }.planner(seen)
    }

    /// Until the task is cancelled.
    func run() async {
        let start = ContinuousClock.now
        var settled: Inputs?
        repeat {
            await followZoneRule()
            await followVoters()
            let inputs = currentInputs()
            if inputs != settled { settled = observe(inputs, at: .now - start) ? inputs : nil }
        } while await Ticker.sleep(about: PeerProber.probeInterval)
    }

    func followZoneRule() async {
        let found = await mailboxes.withGroups {
            $0.view(of: .system)?.configuration.zoneRule.isOverridden == true
        }
        if let found { isOverridden.store(found, ordering: .relaxed) }
    }

    func followVoters() async {
        let placed = changing.withLock { known in
            if case let revision = roster.placementRevision, revision != known.revision {
                known = (revision, roster.allPlacements.filter(\.isChangingVoters).map(\.group))
            }
            return known.groups
        }
        let groups =
            placed + (roster.current.membership.isChangingVoters ? KeyspaceID.all.map(\.group) : [])
        guard !groups.isEmpty else { return received(voters: [], from: id) }
        let founded = Set(placed.filter(isFounder))
        let found = await mailboxes.withGroups { multi in
            // With an empty log a replica counts the founders, which is out of date for one that joins later.
            groups.filter { founded.contains($0) || multi.outline(of: $0)?.lastIndex != .zero }
                .compactMap { multi.view(of: $0).map(VotersInForce.init) }
        }
        received(voters: found ?? [], from: id)
    }

    private func isFounder(of group: GroupID) -> Bool {
        guard let placement = roster.placement(of: group), let own = placement.replica(on: id)
        else { return false }
        return placement.founders.contains { $0.replica == own.id }
    }

    /// While these stay the same and no timer runs, an observation would find nothing new.
    private struct Inputs: Equatable {
        var reports: [NodeID: [PeerProbe.Position]]
        var membership: Membership
        var revision: UInt64
        var health: ClusterHealth
    }

    private func currentInputs() -> Inputs {
        let (membership, health) = (roster.current.membership, health)
        let reports = reports.withLock { reports in
            reports = reports.filter { membership.member($0.key) != nil }
            return reports.filter { health.nodes[$0.key] != nil }
        }
        return Inputs(
            reports: reports, membership: membership, revision: roster.placementRevision,
            health: health)
    }

    /// - Returns: whether no timer runs.
    private func observe(_ inputs: Inputs, at now: Duration) -> Bool {
        // Only this task changes the two, so it works on copies and holds no lock meanwhile.
        var (watch, tracker) = (watch.withLock { $0 }, tracker.withLock { $0 })
        let positions = inputs.reports.mapValues { list in
            Positions(
                list.map { ($0.group, .init(commit: $0.commitIndex, applied: $0.appliedIndex)) }
            ) { $1 }
        }
        var seen = observation
        watch.retain(Set(inputs.membership.members.map(\.node)))
        watch.observe(positions, placements: seen.placements, at: now)
        self.watch.withLock { [watch] in $0 = watch }
        let term = board.status(of: .system).flatMap { $0.leader == nil ? nil : $0.term }
        seen.health = health
        tracker.observe(seen, term: term, applied: watch.applied, at: now)
        self.tracker.withLock { [tracker] in $0 = tracker }
        return watch.isIdle && tracker.isIdle
    }
}

extension ClusterObservation {
    var safety: ClusterSafety {
        ClusterSafety(
            membership, builtIn: KeyspaceID.all.map { ($0.group, $0.name) }, placements: placements,
            zones: zones, isOverridden: isOverridden, health: health)
    }
}
