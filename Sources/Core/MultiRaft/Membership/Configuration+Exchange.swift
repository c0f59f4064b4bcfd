import Consensus
import Primitives

// Promoting a learner and then removing a voter passes through an even number of voters, half of which may be in one
// zone. A joint configuration needs a majority of the old voters and one of the new, so it survives every loss that
// both survive (thesis §4.3).
//
// The old voter becomes a learner. It then serves until the record says that it leaves, and can take its vote back if
// the record gives up its successor instead.
extension Configuration {
    /// The change that makes a learner a voter.
    ///
    /// - Parameter candidates: the replicas whose vote it may take, best first.
    func promoting(_ learner: Member, inPlaceOf candidates: [ReplicaID]) -> GroupOrder.Change {
        // A single voter has nobody to hand over to, and survives no loss anyway. A voter that the zone rule needs
        // stays until the rule has changed.
        guard voters.incoming.count > 1,
            let old = candidates.first(where: voters.incoming.contains).flatMap(member),
            zoneRule.isMet(by: voters(without: [old.replica]) + [learner])
        else { return .promote(learner) }
        return .exchange(promoting: [learner], demoting: [old])
    }

    /// Of the voters after a change.
    func safety(adding new: [Member], dropping old: [ReplicaID], isHealthy: (NodeID) -> Bool)
        -> GroupSafety
    {
        GroupSafety(
            voters: (voters(without: old) + new).map {
                .init($0.node, zone: $0.zone, isHealthy($0.node) ? .healthy : .behind)
            },
            zonesRequired: zoneRule.holdsCommit ? zoneRule.zonesNeeded : 1)
    }

    func voters(without leaving: [ReplicaID]) -> [Member] {
        voters.incoming.filter { !leaving.contains($0) }.compactMap(member)
    }
}

extension ZoneRule {
    func isMet(by voters: [Member]) -> Bool {
        !holdsCommit || VoterZones(voters.map(\.zone)).count >= zonesNeeded
    }
}
