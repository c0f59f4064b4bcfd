import MultiRaft
import Primitives

@testable import Consensus
@testable import Simulation

/// Runs the decisions of `SelfHealing`, of quarantined members and of the reconciler, one round a second.
///
/// A group is its configuration, which changes while a majority is healthy. Its leader promotes only healthy members,
/// but has no guard against removals, so the checks test the controllers alone.
///
/// Fault model: members are cut off for a while, and a minority of the voters dies, falls sick or is quarantined.
/// The leader changes. Each step is lost, or takes effect late and repeatedly. Health, views and members' records are stale.
final class HealingModel {
    private static let deadAfter = 4

    private var chance: Chance
    private let size: Int
    /// Every version of the membership record.
    private var records: [Membership]
    private var views: [GroupView] = []
    private var oldViews: [GroupView] = []
    private var zones: [NodeID: ZoneID] = [:]
    private var running: Set<NodeID> = []
    /// They respond, and may even seem caught up.
    private var sick: Set<NodeID> = []
    private var quarantined: NodeID?
    private var cutOffUntil: [NodeID: Int] = [:]
    private var silence = SilenceTracker()
    /// The last second in which a member was reachable, or before the leader's term.
    private var lastHeard: [NodeID: Int] = [:]
    private var termStart = 0
    private var late: [(step: MembershipStep, version: Int)] = []
    private var now = 0
    private var isFaulty = true
    private var reached: Set<String> = []

    private var record: Membership { records[records.count - 1] }
    private var reachable: Set<NodeID> { running.filter { cutOffUntil[$0, default: 0] <= now } }
    private var well: Set<NodeID> { reachable.subtracting(sick) }
    private var healthy: Set<NodeID> { well.filter { $0 != quarantined } }

    /// Each zone has one voter and one standby.
    init(seed: UInt64) throws {
        chance = Chance(seed: seed, stream: 0x4EA1)
        size = chance.pick([3, 5])
        var members: [ClusterMember] = []
        for number in 1...2 * size {
            var member = ClusterMember(
                NodeID(UInt64(number)), role: number > size ? .learner : .voter,
                addresses: ["n\(number)"])
            member.isStandby = number > size
            members.append(member)
            zones[member.node] = ZoneID(UInt64(1 + number % size))
            running.insert(member.node)
        }
        records = [
            try Membership(members: members).granting(
                .maintenance(.autopilot(deadAfterSeconds: UInt32(Self.deadAfter))),
                MembershipHealth(started: [], alive: []))
        ]
        let replicas = members.map {
            Member(
                Membership.firstSeat(of: $0.node), node: $0.node, zone: zones[$0.node] ?? .unknown)
        }
        let configuration = Configuration(
            voters: JointConfiguration(incoming: replicas.prefix(size).map(\.replica)),
            learners: replicas.suffix(size).map(\.replica), members: replicas)
        views = (0..<2).map {
            GroupView(
                group: GroupID($0), configuration: configuration, index: LogIndex(1),
                isCommitted: true)
        }
        oldViews = views
    }

    func run() throws -> Set<String> {
        for _ in 0..<60 { try round() }
        (isFaulty, cutOffUntil) = (false, [:])
        for _ in 0..<60 where !isHealed { try round() }
        try ControllerViolation.unless(isHealed, "the cluster does not heal: \(record)")
        return reached
    }

    private var isHealed: Bool {
        let voters = record.voters.map(\.node)
        return voters.count == size && Set(voters.map { zones[$0] }).count == size
            && healthy.isSuperset(of: voters)
            && record.staying == record.members
            && views.allSatisfy {
                $0.isSettled && $0.configuration.voters.incoming == voters.map(Membership.firstSeat)
            }
    }

    private func sometimes(_ odds: Int) -> Bool { isFaulty && chance.below(odds) == 0 }

    private func round() throws {
        now += 1
        if sometimes(12) { (silence, termStart) = (SilenceTracker(), now - 1) }
        if sometimes(8) { failVoter() }
        cutOffSometimes()
        try heal()
        try rejoin()
        for step in record.nextSteps(seeing: sometimes(4) ? oldViews : views, zones: zones).map({
            ($0, records.count)
        }) {
            try send(step.0, version: step.1)
        }
        if !isFaulty || sometimes(3) { oldViews = views }
        if !late.isEmpty, chance.below(2) == 0 {
            let (step, version) = late.remove(at: chance.below(late.count))
            reached.insert("late step")
            try apply(step, version: version)
        }
        for index in views.indices where views[index].configuration.voters.isJoint && !sometimes(2)
        {
            try install(views[index].configuration.left, at: index)
        }
    }

    // MARK: Faults

    private func cutOffSometimes() {
        if sometimes(6) {
            cutOffUntil[chance.pick(record.members).node] = now + 1 + chance.below(8)
        }
    }

    /// Only where the product promises to heal: a majority stays, and a dead voter's zone has a standby.
    private func failVoter() {
        let unsound = record.members.filter { member in
            member.role != .learner
                && (!running.contains(member.node) || member.node == quarantined
                    || sick.contains(member.node)
                    || views.contains {
                        !$0.isSettled
                            || !$0.configuration.voters.contains(
                                Membership.firstSeat(of: member.node))
                    })
        }
        guard unsound.count < size / 2 else { return }
        let node = chance.pick(record.voters).node
        guard running.contains(node), node != quarantined, !sick.contains(node) else { return }
        if chance.below(2) == 0, quarantined == nil {
            quarantined = node
        } else if record.members.contains(where: { $0.isStandby && zones[$0.node] == zones[node] })
        {
            if now.isMultiple(of: 2) { running.remove(node) } else { sick.insert(node) }
        }
    }

    // MARK: Controllers

    private func heal() throws {
        let silentSeconds = silence.observe(record, reachable: well, at: .seconds(now))
        for node in well { lastHeard[node] = now }
        if let node = quarantined, reachable.contains(node), record.canRebuild(node) {
            let others = record.voters.map(\.node).filter { $0 != node }
            let areHealthy = healthy.isSuperset(of: others)
            let isGranted = try request(.rebuild(node))
            try ControllerViolation.unless(
                !isGranted || areHealthy, "a member is rebuilt while another voter is unhealthy")
            if !areHealthy { reached.insert("rebuild refused") }
        }
        let seen = sometimes(4) ? chance.pick(Array(records.suffix(3))) : record
        for (dead, standby) in seen.autopilotReplacements(
            silentSeconds: silentSeconds, zones: zones)
        {
            if sometimes(4) { cutOffUntil[dead] = nil }
            let (isBack, before) = (well.contains(dead), record)
            guard try request(.autopilotReplace(dead, by: standby)) else {
                reached.insert("replacement refused")
                continue
            }
            try ControllerViolation.unless(
                !isBack && now - max(lastHeard[dead, default: 0], termStart) > Self.deadAfter,
                "autopilot replaces a voter that is not dead")
            try ControllerViolation.unless(
                before.voters.count == size && before.staying == before.members,
                "autopilot begins a replacement during another")
            reached.insert(sick.contains(dead) ? "sick replaced" : "replaced")
            return
        }
    }

    /// As `MembershipManager.change`. Members may fail between the census and the write.
    private func request(_ request: MaintenanceRequest) throws -> Bool {
        var health = MembershipHealth(started: Set(zones.keys), alive: reachable, zones: zones)
        (health.caughtUp, health.sick) = (reachable.filter { $0 != quarantined }, sick)
        guard
            case .success(let next) = Result(catching: {
                try record.granting(.maintenance(request), health)
            })
        else { return false }
        cutOffSometimes()
        try send(.record(next), version: records.count)
        return true
    }

    private func rejoin() throws {
        guard let node = quarantined else { return }
        switch (sometimes(3) ? chance.pick(records) : record).rebuildStep(of: node) {
        case .wait: return
        // An old record may not list the member yet.
        case .stop:
            guard record.removed.contains(node), record.rebuildStep(of: node) == .stop else {
                return
            }
        case .rejoin:
            try ControllerViolation.unless(
                views.allSatisfy {
                    !$0.configuration.voters.contains(Membership.firstSeat(of: node))
                },
                "a member deletes its data while a group counts its vote")
            running.insert(Membership.rebuiltID(of: node))
            zones[Membership.rebuiltID(of: node)] = zones[node]
            reached.insert("rebuilt")
        }
        running.remove(node)
        quarantined = nil
    }

    // MARK: Groups

    private func send(_ step: MembershipStep, version: Int) throws {
        if sometimes(5) { late.append((step, version)) }
        if !sometimes(4) { try apply(step, version: version) }
    }

    private func hasQuorum(_ configuration: Configuration) -> Bool {
        let up = healthy.map(Membership.firstSeat)
        return [configuration.voters.incoming, configuration.voters.outgoing].allSatisfy {
            $0.isEmpty || $0.count(where: up.contains) > $0.count / 2
        }
    }

    private func apply(_ step: MembershipStep, version: Int) throws {
        switch step {
        case .record(let next):
            if version == records.count, hasQuorum(views[0].configuration) { records.append(next) }
        case .order(let order):
            guard
                let index = views.firstIndex(where: {
                    $0.group == order.group && $0.index == order.basis && $0.isSettled
                })
            else { return }
            let (old, changes): (Configuration, [MemberChange])
            old = views[index].configuration
            switch order.change {
            case .seat(let seating): changes = seating
            case .remove(let voter): changes = [.remove(voter)]
            case .promote(let member):
                guard healthy.contains(member.node) else { return }
                changes = [.setVoter(member)]
            case .exchange(let promoted, let demoted):
                guard healthy.isSuperset(of: promoted.map(\.node)) else { return }
                changes = promoted.map(MemberChange.setVoter) + demoted.map(MemberChange.setLearner)
            case .arrange(let members, let rule):
                changes =
                    members.map {
                        old.learners.contains($0.replica) ? .setLearner($0) : .setVoter($0)
                    } + [.setZoneRule(rule)]
            }
            try install(try Configuration(applying: changes, leave: .automatic, to: old), at: index)
        }
    }

    private func install(_ next: Configuration, at index: Int) throws {
        guard hasQuorum(views[index].configuration) else { return }
        try ControllerViolation.unless(
            hasQuorum(next), "a change removes a voter that the quorum needs")
        (views[index].configuration, views[index].index) = (next, views[index].index.next)
    }
}
