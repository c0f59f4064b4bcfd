import MultiRaft
import Primitives

/// What one keyspace, shard or partition can lose: `GroupSafety`, with the names of the members and zones.
package struct GroupFacts: Sendable {
    package struct Voter: Hashable, Sendable {
        package var name: String
        /// Empty for a member without `--zone`.
        package var zone: String
        package var health: ReplicaHealth

        package init(_ name: String, zone: String, _ health: ReplicaHealth) {
            (self.name, self.zone, self.health) = (name, zone, health)
        }
    }

    package let name: String
    /// By name.
    package let voters: [Voter]
    package let safety: GroupSafety
    /// From a server, this and the two lists also cover a change of voters in progress.
    package var isAvailable: Bool
    /// The loss of any one of these stops its writes.
    package var neededMembers: [String]
    package var neededZones: [String]

    /// - Parameter zonesMin: the zones that a write must reach; nil if the voters' zones decide.
    package init(_ name: String, voters unsorted: [Voter], zonesMin: Int?) {
        let voters = unsorted.sorted { $0.name < $1.name }
        // IDs are positions in these two lists. Position 0 of the zones is `ZoneID.unknown`.
        let zones = Set(voters.map(\.zone) + [""]).sorted()
        let numbered = voters.enumerated().map { index, voter in
            GroupSafety.Voter(
                NodeID(UInt64(index)), zone: ZoneID(UInt64(zones.firstIndex(of: voter.zone) ?? 0)),
                voter.health)
        }
        (self.name, self.voters) = (name, voters)
        safety = GroupSafety(voters: numbered, zonesMin: zonesMin.map { UInt8(clamping: $0) })
        isAvailable = safety.isAvailable
        neededMembers = safety.neededMembers.map { voters[Int($0.rawValue)].name }
        neededZones = safety.neededZones.map { zones[Int($0.rawValue)] }
    }

    /// Its voters could commit, but a replica that is joining or leaving has failed while it had a vote.
    var isStuckInChange: Bool { !isAvailable && safety.isAvailable }
    var unhealthy: [Voter] { voters.filter { $0.health != .healthy } }

    /// It takes no writes, and would if its full members had space.
    var lacksOnlySpace: Bool {
        let freed = voters.map {
            Voter($0.name, zone: $0.zone, $0.health == .full ? .healthy : $0.health)
        }
        return !safety.isAvailable && voters.contains { $0.health == .full }
            && GroupFacts(name, voters: freed, zonesMin: safety.zonesRequired).isAvailable
    }

    /// The zones that it would need even if all its voters were healthy.
    var zonesNeededByLayout: [String] {
        let healed = voters.map { Voter($0.name, zone: $0.zone, .healthy) }
        return GroupFacts(name, voters: healed, zonesMin: safety.zonesRequired).neededZones
    }
}
