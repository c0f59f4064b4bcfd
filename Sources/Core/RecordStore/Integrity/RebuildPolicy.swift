import Primitives

/// The voters of created keyspaces at one revision of group 0. A deleted keyspace has none.
package struct PlacedVoters: Hashable, Sendable {
    package var revision: UInt64
    package var byGroup: [GroupID: [NodeID]]

    package init(revision: UInt64, byGroup: [GroupID: [NodeID]]) {
        self.revision = revision
        self.byGroup = byGroup
    }
}

/// Decides when a member may discard a damaged replica (docs/operations/integrity.md).
///
/// A damaged engine may stop applying group 0, so the member misses moves and deletions. It would then wait for
/// replicas that no longer exist. The other members therefore report the current voters.
package struct RebuildPolicy: Sendable {
    private let own: NodeID
    private var reported: [GroupID: (revision: UInt64, voters: [NodeID])] = [:]

    package init(own: NodeID) { self.own = own }

    /// Takes this member's own records, or another member's. The newest count.
    package mutating func learn(_ placed: PlacedVoters) {
        for (group, voters) in placed.byGroup where placed.revision > reported[group]?.revision ?? 0
        {
            reported[group] = (placed.revision, voters)
        }
    }

    package mutating func forget(_ group: GroupID) { reported[group] = nil }

    /// Another voter must be sound, and none may be without a state. Of several impaired voters the lowest goes first.
    ///
    /// - Parameters:
    ///   - members: the voters of the built-in keyspaces.
    ///   - standings: of each connected member, what it has said about the group since the damage was found.
    package func mayGiveUp(
        _ group: GroupID, members: [NodeID], standings: [NodeID: IntegrityMessage.Standing?]
    ) -> Bool {
        guard let voters = group.isPlaced ? reported[group]?.voters : members else { return false }
        guard !voters.isEmpty else { return true }
        let others = standings.filter { $0.key != own && voters.contains($0.key) }
        return others.values.contains(.sound)
            && others.allSatisfy { node, standing in
                switch standing {
                case .sound: true
                case .impaired: own < node
                case .givenUp, nil: false
                }
            }
    }
}
