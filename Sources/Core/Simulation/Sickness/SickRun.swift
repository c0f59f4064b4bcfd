import Consensus
import MultiRaft
import Primitives
import RecordModel

/// A run of the placement world in which members fall sick and stay so, while an operator changes replica counts and
/// drains and removes members (docs/internals/simulator.md, "Sick members").
///
/// Group 0 keeps its voters, so at most one of them has an ailment. `HealingModel` tests their replacement.
struct SickRun {
    /// All in the daemon's seconds. By then every ailment has been noticed.
    private static let detectionSeconds = 18
    /// Allows for a copy that times out twice.
    private static let healingSeconds = 450
    private static let failoverSeconds = 30
    private static let ailmentsMax = 3
    /// The other faults would make nodes unhealthy behind the checks' back.
    private static let backgroundFaults: [FaultClass] = [
        .loss, .duplication, .reordering, .snapshotBreak,
    ]

    let world: World

    private var isRunning: Bool {
        world.report.failures.isEmpty && world.report.events < world.options.eventsMax
    }

    func run() {
        for node in world.nodes { world.start(node) }
        world.beginPlacing()
        demandHealing()
        while isRunning, world.cyclesLeft > 0 {
            disturb()
            let lastOnset = world.nodes.compactMap { $0.ailment?.since }.max() ?? 0
            wait(Self.detectionSeconds) {
                world.now >= lastOnset + UInt64(Self.detectionSeconds) * World.daemonSecond
            }
            // The safety answer must hold during changes too.
            world.nextDeed { world.actBesideSickMembers() }
            wait(world.deedChance.below(4))
            checkSafetyAnswer()
            demandHealing()
            checkSafetyAnswer()
            guard isRunning else { return }
            for node in world.nodes { world.cure(node) }
            demandHealing()
            world.placing?.marks = [:]
            if isRunning { world.cyclesLeft -= 1 }
        }
    }

    /// Each group gets a write in most seconds.
    ///
    /// - Returns: false if the time is up first.
    @discardableResult
    private func wait(_ seconds: Int, until isDone: () -> Bool = { false }) -> Bool {
        for _ in 0..<seconds {
            if !isRunning || isDone() { return true }
            for group in world.specs.indices where world.workChance.below(3) > 0 {
                write(to: group)
            }
            pass(World.daemonSecond)
        }
        return !isRunning || isDone()
    }

    private func pass(_ microseconds: UInt64) { _ = world.drive(microseconds) { !isRunning } }

    /// As the daemon's proposer, on a node without an ailment.
    private func write(to group: Int) {
        let id = world.specs[group].id
        let proposers = world.nodes.filter { node in
            node.ailment == nil && node.place(of: id, world.specs) != nil
                && !node.monitor.isolation.paused.contains(id)
        }
        guard !proposers.isEmpty else { return }
        let node = world.workChance.pick(proposers)
        guard !node.monitor.isolation.withoutSpace.contains(id),
            let place = node.place(of: id, world.specs)
        else { return }
        world.submit(.put([1]), to: [0x70], at: node, place)
    }

    private func disturb() {
        let allowed = FaultSet(Self.backgroundFaults.filter(world.options.faults.contains))
        world.profile = FaultProfile(allowed: allowed, chance: &world.deedChance)
        for _ in 0..<8 where isRunning {
            world.nextDeed {
                if world.deedChance.below(5) < 2 {
                    changeAilment()
                } else {
                    world.actBesideSickMembers()
                }
            }
            wait(world.deedChance.below(3))
            pass(world.deedChance.within(0...World.daemonSecond / 2))
        }
        world.profile = .quiet
    }

    private func changeAilment() {
        let (node, kind) = (
            world.deedChance.pick(world.nodes), world.deedChance.pick(Ailment.Kind.allCases)
        )
        guard node.ailment == nil else { return world.cure(node) }
        let ailing = world.nodes.filter { $0.ailment != nil }
        guard world.options.faults.contains(kind.faultClass), ailing.count < Self.ailmentsMax,
            (ailing + [node]).count(where: { $0.number < world.founders }) < 2
        else { return }
        world.injected(kind.faultClass)
        world.afflict(node, with: kind)
    }

    /// Every group that can heal does, while the ailments last.
    private func demandHealing() {
        if !wait(Self.healingSeconds, until: { world.healingLack() == nil }),
            let (group, lack) = world.healingLack()
        {
            return world.failBesideSickMembers(group, "can heal, but \(lack)")
        }
        demandWrites(
            to: world.specs.indices.filter { world.canCommit($0) }, "has a healthy majority")
    }

    /// Stops a zone or some members. Each group that is said to survive that must take a write.
    private func checkSafetyAnswer() {
        guard isRunning, let (observer, records) = world.plannerNode() else { return }
        let seen = world.observation(at: observer, records, blindedBy: .safetyByHeartbeat)
        let safety = ClusterSafety(
            seen.membership, builtIn: [(.system, "system")], placements: seen.placements,
            zones: seen.zones,
            isOverridden: false, health: seen.health)
        let zone = world.deedChance.below(3) == 0 ? world.deedChance.pick(world.nodes).zone : nil
        let members = Set(
            (0...world.deedChance.below(2)).map { _ in world.deedChance.pick(world.nodes).id })
        let survivors = world.specs.indices.filter { group in
            let id = world.specs[group].id
            guard let answer = safety[id] else { return false }
            return zone.map(answer.survives(losingZone:)) ?? answer.survives(losing: members)
        }
        let stopped = world.nodes.filter {
            $0.ailment == nil && (zone == nil ? members.contains($0.id) : $0.zone == zone)
        }
        guard !survivors.isEmpty else { return }
        for node in stopped {
            node.crashes = CrashHistory()
            world.afflict(node, with: .lost)
        }
        // Their last acknowledgements arrive.
        pass(world.tick)
        demandWrites(to: survivors, "is called safe without \(stopped.map(\.id))")
        guard isRunning else { return }
        world.reach(.safeMembersStopped)
        for node in stopped { world.cure(node) }
    }

    private func demandWrites(to groups: [Int], _ reason: String) {
        let committed = world.checks.groups.map { LogIndex(UInt64($0.committed.count)) }
        func stuck() -> Int? {
            groups.first { world.checks.groups[$0].acknowledged <= committed[$0] }
        }
        let isServed = wait(Self.failoverSeconds) {
            // Chance alone could skip a group, or keep choosing a replica that has left it.
            if let group = stuck() { write(to: group) }
            return stuck() == nil
        }
        if !isServed, let group = stuck() {
            world.failBesideSickMembers(group, "\(reason), but takes no write")
        }
    }
}
