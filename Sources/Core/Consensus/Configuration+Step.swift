import Primitives

// What may follow what. A leader proposes nothing else, so a follower takes nothing else.
extension Configuration {
    /// Whether the leader's log may bring this one right behind `previous`, by a step that keeps the
    /// majorities of both from missing each other (thesis §4.1, §4.3).
    func follows(_ previous: Configuration) -> Bool {
        guard !voters.incoming.isEmpty, keepsSeats(of: previous) else { return false }
        if self == previous.replacing(zoneRule: zoneRule) { return true }
        switch (previous.voters.isJoint, voters.isJoint) {
        case (false, false):
            return JointConfiguration.difference(voters.incoming, previous.voters.incoming) <= 1
        case (false, true): return voters.outgoing == previous.voters.incoming
        case (true, false): return self == previous.left
        case (true, true): return false
        }
    }

    private func keepsSeats(of previous: Configuration) -> Bool {
        previous.members.allSatisfy { known in
            member(known.replica).map { $0.node == known.node } ?? true
        }
    }
}

extension JointConfiguration {
    /// How many are in only one of two ascending sets.
    static func difference(_ a: [ReplicaID], _ b: [ReplicaID]) -> Int {
        a.count { !b.contains($0) } + b.count { !a.contains($0) }
    }
}
