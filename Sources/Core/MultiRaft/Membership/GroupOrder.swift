import Consensus
import Primitives

/// A change of one group's configuration, for its leader.
package struct GroupOrder: Hashable, Sendable {
    package enum Change: Hashable, Sendable {
        /// Learners come, and learners go.
        case seat([MemberChange])
        /// A learner becomes a voter, once it is in step.
        case promote(Member)
        /// A voter leaves, if those that stay can do without it.
        case remove(ReplicaID)
        /// Members take the attributes given, and the group the zone rule, once that can be met.
        case arrange([Member], ZoneRule)
        /// Learners become voters and voters become learners, in one joint change.
        case exchange(promoting: [Member], demoting: [Member])
    }

    package var group: GroupID
    /// The entry of the configuration that is changed. If another one is in force the order is void:
    /// it comes late, or has been carried out.
    package var basis: LogIndex
    package var change: Change

    package init(group: GroupID, basis: LogIndex, change: Change) {
        self.group = group
        self.basis = basis
        self.change = change
    }
}

package enum OrderOutcome: Hashable, Sendable {
    /// In the leader's log, not yet committed.
    case taken
    /// Another configuration is in force, or this node does not lead the group.
    case void
    /// The member to be promoted lacks entries, has too many to apply, or is not heard.
    case notInStep
    /// The voters that would remain have not shown yet that they can commit by themselves.
    case needed
    /// The voters in step stand in too few zones: the rule would hold up every entry.
    case zonesMissing
    case refused(ConfigurationRefusal)
}

extension MultiRaft {
    /// - Parameter wallClock: microseconds since 1970, as this node's clock reads now.
    package mutating func carryOut(_ order: GroupOrder, wallClock: UInt64) -> OrderOutcome {
        guard let place = places[order.group], slots[place].raft.role == .leader,
            slots[place].raft.configurationIndex == order.basis
        else { return .void }
        // An order may wait for days, and comes again all the time: no group is kept awake for nodes that are
        // known to be silent.
        if let lack = lack(for: order.change, at: place) { return lack }
        // Who lives is known once they have answered: until then the order waits to be repeated.
        wakeForRequest(place)
        let changes: [MemberChange]
        switch order.change {
        case .seat(let seating): changes = seating
        case .promote(let member):
            guard slots[place].raft.isInStep(member.replica),
                !slots[place].raft.isLagging(member.replica),
                !isolation.sickNodes.contains(member.node),
                confirmProgress(for: order, at: place, suffice: { $0.contains(member.node) })
            else { return .notInStep }
            changes = [.setVoter(member)]
        case .remove(let voter):
            if let obstacle = prepare(order, promoting: [], dropping: [voter], at: place) {
                return obstacle
            }
            changes = [.remove(voter)]
        case .exchange(let promoted, let demoted):
            if let obstacle = prepare(
                order, promoting: promoted, dropping: demoted.map(\.replica), at: place)
            {
                return obstacle
            }
            changes = promoted.map(MemberChange.setVoter) + demoted.map(MemberChange.setLearner)
        case .arrange(let members, let rule):
            guard !rule.holdsCommit || zonesInStep(members, at: place) >= rule.zonesNeeded else {
                return .zonesMissing
            }
            changes = arranging(members, rule, at: place)
        }
        switch change(order.group, .change(changes, leave: .automatic), wallClock: wallClock) {
        case .accepted: return .taken
        case .refused(let refusal): return .refused(refusal)
        }
    }

    /// - Returns: nil once the new voters have shown that they can commit by themselves, and the leader has tried to
    ///   hand over if it is not among them.
    private mutating func prepare(
        _ order: GroupOrder, promoting promoted: [Member], dropping dropped: [ReplicaID],
        at place: Int
    ) -> OrderOutcome? {
        guard promoted.allSatisfy({ isCaughtUp($0.node, at: place) }) else { return .notInStep }
        let configuration = slots[place].raft.configuration
        // A lower replica count must not keep a dead replica in place of one that works.
        let hasChoice =
            dropped.count > 1
            && dropped.compactMap(configuration.member).contains { isHeard($0.node) }
        let required = promoted + (hasChoice ? configuration.voters(without: dropped) : [])
        // A full or looping member stores an empty entry too. A group that does without it must not come to need it.
        let sick = isolation.sickNodes
        let isSound = configuration.safety(adding: [], dropping: []) {
            isHeard($0) && !sick.contains($0)
        }.isAvailable
        let isConfirmed = confirmProgress(for: order, at: place) { stored in
            let confirmed = isSound ? stored.subtracting(sick) : stored
            return confirmed.isSuperset(of: required.map(\.node))
                && configuration.safety(
                    adding: promoted, dropping: dropped, isHealthy: confirmed.contains
                ).isAvailable
        }
        guard isConfirmed else { return .needed }
        return transferBeforeRemoval(of: dropped, at: place).map {
            .refused(.transferInProgress(to: $0))
        }
    }

    /// What keeps an order from being carried out, as far as it shows while the group sleeps: who is to vote, or to
    /// have each entry, is on a node that is not heard.
    private func lack(for change: GroupOrder.Change, at place: Int) -> OrderOutcome? {
        switch change {
        case .seat: return nil
        case .remove(let voter):
            let rest = slots[place].configuration.safety(
                adding: [], dropping: [voter], isHealthy: isHeard)
            return rest.isAvailable ? nil : .needed
        case .promote(let member): return isHeard(member.node) ? nil : .notInStep
        case .exchange(let promoted, _):
            return promoted.allSatisfy { isHeard($0.node) } ? nil : .notInStep
        case .arrange(let members, let rule):
            guard rule.holdsCommit else { return nil }
            return zones(of: members, at: place, where: isHeard) < rule.zonesNeeded
                ? .zonesMissing : nil
        }
    }

    private func arranging(
        _ members: [Member], _ rule: ZoneRule, at place: Int
    ) -> [MemberChange] {
        let configuration = slots[place].raft.configuration
        var changes: [MemberChange] = []
        for member in members {
            let isLearner = configuration.learners.contains(member.replica)
            changes.append(isLearner ? .setLearner(member) : .setVoter(member))
        }
        // Nothing but the rule is taken at any time.
        if rule != configuration.zoneRule { changes.append(.setZoneRule(rule)) }
        return changes
    }

    /// Zones of the voters that could have the next entry at once.
    ///
    /// - Parameter moved: members as they are to be.
    private func zonesInStep(_ moved: [Member], at place: Int) -> Int {
        zones(of: moved, at: place) { isInStep($0, at: place) }
    }

    private func zones(
        of moved: [Member], at place: Int,
        where counts: (NodeID) -> Bool
    ) -> Int {
        let configuration = slots[place].raft.configuration
        var zones: [ZoneID] = []
        for member in configuration.members
        where configuration.voters.incoming.contains(member.replica)
            && counts(member.node)
        {
            zones.append(moved.first { $0.replica == member.replica }?.zone ?? member.zone)
        }
        return VoterZones(zones).count
    }

    /// How the groups that follow the cluster's membership stand here, ascending.
    package var views: [GroupView] { groups.filter { !$0.isPlaced }.map { view(at: places[$0]!) } }

    /// How a group stands here; nil: this node does not have it.
    package func view(of group: GroupID) -> GroupView? { places[group].map { view(at: $0) } }

    private func view(at place: Int) -> GroupView {
        GroupView(
            group: slots[place].raft.group, configuration: slots[place].raft.configuration,
            index: slots[place].raft.configurationIndex,
            isCommitted: slots[place].raft.configurationIndex <= slots[place].raft.commitIndex,
            isQuarantined: slots[place].raft.standing == .quarantined)
    }

    /// The replica of a node in a group, as the group's configuration here has it.
    package func replica(of node: NodeID, in group: GroupID) -> ReplicaID? {
        places[group].flatMap { slots[$0].raft.configuration.seat(of: node)?.replica }
    }

    /// Nodes whose replicas could lead this group at once, as its leader here has it; none elsewhere.
    package func nodesInStep(in group: GroupID) -> [NodeID] {
        guard let place = places[group], slots[place].raft.role == .leader else { return [] }
        return slots[place].raft.configuration.members.map(\.node).filter {
            isCaughtUp($0, at: place)
        }
    }

    /// Whether a node's replica is in step with the log, and its state machine keeps up as well.
    private func isCaughtUp(_ member: NodeID, at place: Int) -> Bool {
        guard let seat = slots[place].raft.configuration.seat(of: member) else { return false }
        return isInStep(member, at: place) && !slots[place].raft.isLagging(seat.replica)
    }

    /// A group that sleeps may do so through the loss of a node: whether that one lives is known here.
    func isInStep(_ member: NodeID, at place: Int) -> Bool {
        guard isHeard(member), let seat = slots[place].raft.configuration.seat(of: member)
        else { return false }
        return slots[place].raft.isInStep(seat.replica)
    }

    /// Of the groups of `views` that this node leads: how many they are, and in which of them a node's replica
    /// is not in step.
    package func census(of node: NodeID?) -> (led: Int, behind: [GroupID]) {
        var led = 0
        var behind: [GroupID] = []
        for place in slots.indices where slots[place].raft.role == .leader {
            if slots[place].raft.group.isPlaced { continue }
            led += 1
            guard let node else { continue }
            if !isCaughtUp(node, at: place) { behind.append(slots[place].raft.group) }
        }
        return (led, behind.sorted())
    }
}

extension MultiRaft {
    /// Whether this node is known to sit in no group any more. Of a node that is being removed; one that
    /// joins has no seat yet.
    package var hasLeftAllGroups: Bool {
        slots.indices.allSatisfy { place in
            slots[place].raft.standing == .quarantined
                || slots[place].raft.configuration.seat(of: node) == nil
                    && slots[place].raft.configurationIndex <= slots[place].raft.commitIndex
        }
    }
}
