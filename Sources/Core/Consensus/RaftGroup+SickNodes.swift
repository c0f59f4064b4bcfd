import Primitives

extension RaftGroup {
    /// Whether the voters on the other nodes are a quorum, and meet the zone rule.
    package func canCommit(without isExcluded: (NodeID) -> Bool) -> Bool {
        let others = configuration.members.filter {
            configuration.voters.contains($0.replica) && !isExcluded($0.node)
                && !peerMemory.isQuarantined($0.replica)
        }.map(\.replica)
        let rule = configuration.zoneRule
        return configuration.voters.outcome { others.contains($0) } == .won
            && (!rule.holdsCommit || configuration.zoneCount(of: others) >= rule.zonesNeeded)
    }

    /// Whether a replica is not to lead: its node is sick, and the group can do without all sick nodes. It still
    /// campaigns if no other voter is elected in time.
    func isAvoided(_ member: ReplicaID) -> Bool {
        guard !sickNodes.isEmpty, let node = configuration.member(member)?.node else {
            return false
        }
        return sickNodes.contains(node) && canCommit(without: sickNodes.contains)
    }
}
