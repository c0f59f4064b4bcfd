import Diagnosis
import MultiRaft
import WireProtocol

extension ReplicaHealth {
    /// A state of a later release does not count as healthy.
    fileprivate init(_ wire: String) { self = Self(rawValue: wire) ?? .unreachable }
}

extension Spine_V1_MemberState {
    package var voter: GroupFacts.Voter {
        GroupFacts.Voter(
            name.isEmpty ? String(id, radix: 16) : name, zone: zone,
            ReplicaHealth(health))
    }

    /// nil if it is healthy or unreachable.
    package var sickness: String? {
        ["", "healthy", "unreachable"].contains(health) ? nil : health
    }
}

extension Spine_V1_KeyspaceReplica {
    package var voter: GroupFacts.Voter {
        GroupFacts.Voter(
            memberName.isEmpty ? String(memberID, radix: 16) : memberName, zone: zone,
            ReplicaHealth(health))
    }
}

extension Spine_V1_MembersResponse {
    /// The server's own answer.
    package var groupFacts: [GroupFacts] {
        func voter(_ id: UInt64, _ health: String = "") -> GroupFacts.Voter {
            let member = members.first { $0.id == id }?.voter
            return GroupFacts.Voter(
                member?.name ?? String(id, radix: 16), zone: member?.zone ?? "",
                ReplicaHealth(health))
        }
        return groups.map { wire in
            var group = GroupFacts(
                wire.name, voters: wire.voters.map { voter($0.memberID, $0.health) },
                zonesMin: Int(wire.zonesRequired))
            group.isAvailable = wire.available
            group.neededMembers = wire.neededMembers.map { voter($0).name }.sorted()
            group.neededZones = wire.neededZones.sorted()
            return group
        }
    }

    package var healingFacts: HealingFacts? {
        guard hasHealing else { return nil }
        var facts = HealingFacts()
        (facts.done, facts.left, facts.copying) = (
            Int(healing.done), Int(healing.left), Int(healing.copying)
        )
        facts.bytesLeft = healing.bytesLeft
        facts.secondsLeft = healing.hasSecondsLeft ? healing.secondsLeft : nil
        facts.stalls = healing.stalls.map {
            HealingFacts.Stall(
                reason: $0.reason, explanation: $0.explanation, keyspaces: $0.keyspaces)
        }
        return facts
    }
}

extension [Spine_V1_KeyspaceState] {
    /// The keyspaces and shards that have replicas, and are not being deleted.
    package var liveGroups: Self {
        flatMap { $0.shards.isEmpty ? [$0] : $0.shards }.filter { !$0.deleting }
    }
}

extension GroupFacts {
    /// From the list of keyspaces.
    package init(_ wire: Spine_V1_KeyspaceState, zonesMin: Int?) {
        self.init(
            wire.name, voters: wire.replicas.filter { $0.state == .serving }.map(\.voter),
            zonesMin: zonesMin)
    }
}
