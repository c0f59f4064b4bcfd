import Consensus
import Primitives

/// How a group stood at the end of consensus's last turn.
package struct GroupStatus: Hashable, Sendable {
    package var role: Role
    package var term: Term
    package var leader: ReplicaID?
    /// Where the leader sits.
    package var leaderNode: NodeID?
    /// This node's replica is a member without a vote.
    package var isLearner: Bool
    package var commitIndex: LogIndex
    package var lastIndex: LogIndex
    package var appliedIndex: LogIndex

    /// The term, if this member is the leader.
    package var ledTerm: Term? { role == .leader ? term : nil }

    package init(
        role: Role, term: Term, leader: ReplicaID?, leaderNode: NodeID?, isLearner: Bool,
        commitIndex: LogIndex, lastIndex: LogIndex, appliedIndex: LogIndex
    ) {
        self.role = role
        self.term = term
        self.leader = leader
        self.leaderNode = leaderNode
        self.isLearner = isLearner
        self.commitIndex = commitIndex
        self.lastIndex = lastIndex
        self.appliedIndex = appliedIndex
    }
}
