import Consensus
import Primitives

// From where the members stand, and what is wished of zones, to the configurations of the groups. Members
// say where they stand once they have started, so that the founders' configurations know of no zones.
extension Membership {
    /// Zones in which a write must be before it is acknowledged; 1: wherever a majority is.
    ///
    /// - Parameter zones: of members that have said where they stand; `unknown`: they were not told.
    /// - Returns: nil while a voter has not said so: what is in force stays.
    package func zonesWanted(_ zones: [NodeID: ZoneID]) -> UInt8? {
        if let zonesMin = zonePolicy.zonesMin { return zonesMin }
        let told = voters.compactMap { zones[$0.node] }
        return told.count == voters.count ? VoterZones(told).zonesNeeded : nil
    }

    /// The same of one group, whose voters come and go one by one: the rule is there before it is needed, and
    /// stays for as long as it is. Only where all that are to vote stand in one zone it goes before the last one
    /// of another does: a successor that still catches up is waited for.
    private func zonesWanted(
        in configuration: Configuration, _ zones: [NodeID: ZoneID]
    ) -> UInt8 {
        if let zonesMin = zonePolicy.zonesMin { return zonesMin }
        let voting = voting(in: configuration)
        var needed = standing(voting, zones).zonesNeeded
        // Once the next has gone, or come.
        for voter in voting where !isStaying(voter.node) {
            needed = max(needed, standing(voting.filter { $0 != voter }, zones).zonesNeeded)
        }
        for member in configuration.members
        where configuration.learners.contains(member.replica)
            && self.member(member.node)?.role == .voter
        {
            needed = max(needed, standing(voting + [member], zones).zonesNeeded)
        }
        guard let wanted = zonesWanted(zones) else {
            return max(needed, configuration.zoneRule.zonesMin)
        }
        guard VoterZones(voters.compactMap { zones[$0.node] }).count > 1 else { return 1 }
        return max(needed, wanted)
    }

    /// Whether the group's voters stay as they are until it has the rule that it lacks, which may be needed once
    /// one has come or gone. Only where any majority meets it now: elsewhere it may wait for those very voters.
    func awaitsRule(
        _ configuration: Configuration, lacking lack: GroupOrder.Change?, _ zones: [NodeID: ZoneID]
    ) -> Bool {
        guard case .arrange(_, let rule)? = lack, rule.holdsCommit else { return false }
        return standing(voting(in: configuration), zones).zonesOfAnyMajority >= rule.zonesNeeded
    }

    private func voting(in configuration: Configuration) -> [Member] {
        configuration.members.filter { configuration.voters.incoming.contains($0.replica) }
    }

    private func standing(_ members: [Member], _ zones: [NodeID: ZoneID]) -> VoterZones {
        VoterZones(members.map { zones[$0.node] ?? $0.zone })
    }

    /// What a group's configuration lacks of what is wished of zones: where its members stand, which of
    /// them are to lead, and the rule, all in one entry.
    ///
    /// - Parameter isOverridden: what group 0 says of its own rule (`MembershipManager.overrideZoneRule`).
    /// - Returns: nil when it lacks nothing, or when something must end first.
    package func arrangement(
        of view: GroupView, _ zones: [NodeID: ZoneID], isOverridden: Bool
    ) -> GroupOrder? {
        arrangement(
            of: view.configuration, isSettled: view.isSettled, zones, isOverridden: isOverridden
        ).map { GroupOrder(group: view.group, basis: view.index, change: $0) }
    }

    func arrangement(
        of configuration: Configuration, isSettled: Bool, _ zones: [NodeID: ZoneID],
        isOverridden: Bool
    ) -> GroupOrder.Change? {
        let rule = configuration.zoneRule
        if isOverridden, rule.holdsCommit {
            // By itself: so it is taken at any time, whatever else is waiting for the lost zone.
            return .arrange([], ZoneRule(zonesMin: rule.zonesMin, isOverridden: true))
        }
        guard isSettled else { return nil }
        let zonesMin = zonesWanted(in: configuration, zones)
        let matters = zonesMin > 1 || zonePolicy.preferred != .unknown
        let members = configuration.members.map { placed($0, matters ? zones : [:]) }
        var wanted = ZoneRule.none
        if zonesMin > 1 { wanted = ZoneRule(zonesMin: zonesMin, isOverridden: isOverridden) }
        let possible = VoterZones(
            members.filter { configuration.voters.contains($0.replica) }.map(\.zone)
        ).count
        if wanted.holdsCommit, possible < wanted.zonesNeeded {
            // The voters of the other zones are still to come.
            guard !rule.holdsCommit || possible >= rule.zonesNeeded else { return nil }
            wanted = rule
        }
        let moved = members.filter { configuration.member($0.replica) != $0 }
        return moved.isEmpty && wanted == rule ? nil : .arrange(moved, wanted)
    }

    /// A member as its group is to have it.
    func placed(_ member: Member, _ zones: [NodeID: ZoneID]) -> Member {
        var placed = member
        placed.zone = zones[member.node] ?? member.zone
        let isPreferred = placed.zone != .unknown && placed.zone == zonePolicy.preferred
        // Priorities have no negative values, so a drain raises everybody else's.
        let base: UInt8 = staying.contains(where: \.isDrained) ? 1 : 0
        let isDrained = self.member(member.node)?.isDrained ?? false
        placed.priority = isDrained ? 0 : base + (isPreferred ? 1 : 0)
        return placed
    }

    // MARK: What may be asked for

    /// Whether the voters can do what is now wished of their zones, at once.
    package func checkZones(_ health: MembershipHealth) throws(MembershipRefusal) {
        let needed = Int(zonesWanted(health.zones) ?? 1)
        guard needed > 1 else { return }
        let nodes = voters.map(\.node)
        let told = Self.zoneCount(of: nodes, health)
        guard told >= needed else { throw .tooFewZones(zones: told, needed: needed) }
        guard health.isOverridden || answeringZones(health) >= needed else {
            throw .zonesSilent(needed: needed)
        }
    }

    func checkPreferred(_ zone: ZoneID, _ health: MembershipHealth) throws(MembershipRefusal) {
        guard zone == .unknown || staying.contains(where: { health.zones[$0.node] == zone }) else {
            throw .nobodyInZone
        }
    }

    /// A rule that an operator has set is not made impossible in passing. One that follows from where the
    /// voters stand goes with them.
    func checkSparingZone(
        of node: NodeID, _ health: MembershipHealth
    ) throws(MembershipRefusal) {
        guard let zonesMin = zonePolicy.zonesMin, zonesMin > 1, !health.isOverridden else { return }
        let nodes = voters.map(\.node)
        let left = Self.zoneCount(of: nodes.filter { $0 != node }, health)
        guard left >= Int(zonesMin) || left == Self.zoneCount(of: nodes, health) else {
            throw .zoneNeeded(zones: left, needed: Int(zonesMin))
        }
    }

    /// A voter stays without which every write would wait at once, since those of another zone are down.
    ///
    /// - Parameter before: with the voter.
    func checkZonesAnswer(
        after before: Membership, _ health: MembershipHealth
    ) throws(MembershipRefusal) {
        if case .zones(let left, let needed) = safety(health, counting: health.alive).shortfall(),
            left < before.answeringZones(health)
        {
            throw .zonesSilent(needed: needed)
        }
    }

    /// Of voters.
    private func answeringZones(_ health: MembershipHealth) -> Int {
        Self.zoneCount(of: voters.map(\.node).filter(health.healthy.contains), health)
    }

    static func zoneCount(of nodes: [NodeID], _ health: MembershipHealth) -> Int {
        VoterZones(nodes.map { health.zones[$0] ?? .unknown }).count
    }
}
