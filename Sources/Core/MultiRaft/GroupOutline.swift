import Consensus
import Primitives

/// How a group stands, as far as it is asked for with every request and for every group when a node is
/// lost: the group itself is so large a value that a copy costs more than most answers.
package struct GroupOutline: Hashable, Sendable {
    package private(set) var role = Role.follower
    package private(set) var term = Term.zero
    package private(set) var leader: ReplicaID?
    package private(set) var commitIndex = LogIndex.zero
    package private(set) var lastIndex = LogIndex.zero
    package private(set) var isHibernating = false

    /// - Parameter raft: left as it is; looked at where it is, since it is passed by reference.
    mutating func follow(_ raft: inout RaftGroup) {
        (role, commitIndex, lastIndex, isHibernating) = raft.summary()
        term = raft.term
        leader = raft.leader
    }
}

/// What a node tells of a group that clients know.
package struct GroupReport: Sendable {
    package var outline: GroupOutline
    /// Where the leader sits.
    package var leaderNode: NodeID?
    /// This node's replica is a member without a vote.
    package var isLearner: Bool
    package var appliedIndex: LogIndex
}

extension MultiRaft {
    /// Changes nothing, as `tally`: it is asked after each turn, and a copy of all groups' state would
    /// cost more than the turn.
    package mutating func report(on group: GroupID) -> GroupReport? {
        guard let place = places[group] else { return nil }
        return GroupReport(
            outline: slots[place].outline, leaderNode: leaderNode(place),
            isLearner: slots[place].isLearner, appliedIndex: slots[place].appliedIndex)
    }

    package mutating func outline(of group: GroupID) -> GroupOutline? {
        guard let place = places[group] else { return nil }
        return slots[place].outline
    }

    /// The term and the configuration of the leader lease that this node's replica holds. It copies no group.
    package mutating func leaderLease(of group: GroupID, at now: MonotonicTime) -> (
        term: Term, configuration: LogIndex
    )? {
        guard let place = places[group] else { return nil }
        return slots[place].leaderLease(at: now)
    }

    /// How many groups are here, how many of them sleep, and what they have done.
    package mutating func tally() -> (groups: Int, asleep: Int, counters: MultiRaftCounters) {
        (slots.count, asleepCount, counters)
    }
}
