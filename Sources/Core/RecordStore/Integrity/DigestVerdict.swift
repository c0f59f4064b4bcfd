import Primitives

/// What a replica concludes about itself from its own digest and the other voters' of the same thing.
/// Nobody condemns another: whoever is wrong finds out by the same rule.
package enum DigestVerdict: Hashable, Sendable {
    /// A majority of the voters has what this replica has.
    case agreed
    /// Nobody who has been heard differs, and they are no majority.
    case unopposed
    /// A majority of the voters has one and the same other digest.
    case outvoted
    /// Some differ, and there is no majority: nobody can say who is right.
    case disputed

    /// - Parameters:
    ///   - others: of the other voters that have answered.
    ///   - voters: how many there are, whether they have answered or not.
    ///   - votes: this replica is one of them.
    package init<Digest: Hashable>(own: Digest, votes: Bool, others: [Digest], voters: Int) {
        let different = others.filter { $0 != own }
        let counts = Dictionary(different.map { ($0, 1) }, uniquingKeysWith: +)
        self.init(
            same: others.count - different.count + (votes ? 1 : 0), different: different.count,
            isContradicted: { needed in counts.values.contains { $0 >= needed } }, voters: voters)
    }

    /// - Parameter isContradicted: whether so many have one and the same other digest.
    fileprivate init(
        same: Int, different: Int, isContradicted: (Int) -> Bool, voters: Int
    ) {
        let needed = voters / 2 + 1
        if same >= needed {
            self = .agreed
        } else if different == 0 {
            self = .unopposed
        } else {
            self = isContradicted(needed) ? .outvoted : .disputed
        }
    }
}

/// What one of a group's replicas hears of the others' effect digests, and of their states.
///
/// Digests are chains: once two replicas differ they differ for ever, and where they agree they have
/// agreed before. So two need not stand at the same index to be compared, only remember one.
package struct ReplicaDigests: Sendable {
    private struct Heard: Sendable {
        var trail = DigestTrail()
        var standing = IntegrityMessage.Standing.sound
        /// Nanoseconds of the receiver's clock.
        var at: UInt64 = 0
    }

    package enum Relation: Hashable, Sendable {
        case same
        case different
        /// Nothing has been heard about a place that decides it.
        case unknown
    }

    private var heard: [NodeID: Heard] = [:]

    package init() {}

    /// - Parameter now: nanoseconds of any clock that never falls.
    package mutating func hear(
        _ told: IntegrityMessage.GroupMarks, from node: NodeID, at now: UInt64 = 0
    ) {
        var trail = heard[node]?.trail ?? DigestTrail()
        // Its state has been replaced since: nothing that it said before is about this one.
        let hasFallenBack =
            told.marks.first?.index ?? .zero < trail.newest.first?.index ?? .zero
        if hasFallenBack
            || told.marks.contains(where: { mark in
                trail.digest(at: mark.index).map { $0 != mark.digest } ?? false
            })
        {
            trail = DigestTrail()
        }
        for mark in told.marks { trail.note(mark) }
        heard[node] = Heard(trail: trail, standing: told.standing, at: now)
    }

    package mutating func forget(allBut nodes: [NodeID]) {
        heard = heard.filter { nodes.contains($0.key) }
    }

    /// - Parameters:
    ///   - node: this replica's.
    ///   - voters: with this one if it is one.
    package func verdict(
        on own: DigestTrail, at node: NodeID, voters: [NodeID]
    ) -> DigestVerdict {
        let relations = relations(to: own, at: node, voters: voters)
        let different = relations.filter { $0.value == .different }.keys
        return DigestVerdict(
            same: relations.values.count { $0 == .same } + (voters.contains(node) ? 1 : 0),
            different: different.count,
            isContradicted: { needed in
                own.isContradicted(by: different.compactMap { heard[$0]?.trail }, count: needed)
            }, voters: voters.count)
    }

    /// Of the other voters to this replica.
    package func relations(
        to own: DigestTrail, at node: NodeID, voters: [NodeID]
    ) -> [NodeID: Relation] {
        let others = voters.filter { $0 != node }
        let found = others.map { heard[$0].map { own.comparison(with: $0.trail) } }
        // Whoever agreed before others parted from this replica may have gone with them since.
        let parted = found.compactMap { $0?.parted }.min() ?? .zero
        let relations = found.map { found -> Relation in
            if found?.parted != nil { return .different }
            guard let agreed = found?.agreed, agreed >= parted else { return .unknown }
            return .same
        }
        return Dictionary(uniqueKeysWithValues: zip(others, relations))
    }

    /// Whether the node has told that it had the same at this place.
    package func hasConfirmed(_ mark: DigestMark, _ node: NodeID) -> Bool {
        heard[node]?.trail.digest(at: mark.index) == mark.digest
    }

    /// What the node has said of its state, if it has since then.
    package func standing(
        of node: NodeID, since: UInt64 = 0
    ) -> IntegrityMessage.Standing? {
        heard[node].flatMap { $0.at >= since ? $0.standing : nil }
    }
}
