import Consensus
import Primitives

/// How a group's zone rule stands, as one node sees it.
package struct ZoneStanding: Hashable, Sendable {
    package var rule: ZoneRule
    /// Zones of the voters that this node hears, its own among them.
    package var zonesHeard: Int

    package init(rule: ZoneRule, zonesHeard: Int) {
        self.rule = rule
        self.zonesHeard = zonesHeard
    }

    /// Whether entries can come to as many zones as the rule names, overridden or not.
    package var isMet: Bool { rule.zonesNeeded < 2 || zonesHeard >= rule.zonesNeeded }
    /// Whether writes wait for a zone.
    package var holdsCommit: Bool { rule.holdsCommit && !isMet }
}

extension MultiRaft {
    /// - Returns: nil for a group that this node does not have.
    package func zoneStanding(of group: GroupID) -> ZoneStanding? {
        guard let place = places[group] else { return nil }
        let configuration = slots[place].raft.configuration
        let heard = configuration.members.filter { member in
            configuration.voters.contains(member.replica) && isHeard(member.node)
        }
        return ZoneStanding(
            rule: configuration.zoneRule, zonesHeard: VoterZones(heard.map(\.zone)).count)
    }
}

extension GroupView {
    /// Zones in which every entry is, at least, that is committed now.
    ///
    /// - Parameter zones: where members stand, of those that have said so; `unknown`: they were not told.
    package func zonesAssured(_ zones: [NodeID: ZoneID]) -> Int {
        let voters = configuration.members.filter {
            configuration.voters.incoming.contains($0.replica)
        }
        let standing = VoterZones(voters.map { zones[$0.node] ?? $0.zone })
        let rule = configuration.zoneRule
        // Who was started in another zone since the group was arranged stands with others now.
        let held = rule.holdsCommit ? min(rule.zonesNeeded, standing.count) : 1
        return max(standing.zonesOfAnyMajority, held)
    }
}
