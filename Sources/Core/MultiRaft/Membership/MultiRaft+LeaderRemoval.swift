import Consensus
import Primitives

extension MultiRaft {
    /// A leader that commits its own removal steps down, and the group then waits for an election
    /// timeout. So it transfers leadership first, and its successor carries out the repeated order.
    /// It tries once per term: a transfer that fails must not block the removal.
    ///
    /// - Returns: the target of the transfer that the removal waits for; nil when it may go ahead.
    mutating func transferBeforeRemoval(of voters: [ReplicaID], at place: Int) -> ReplicaID? {
        let raft = slots[place].raft
        guard voters.contains(raft.replica), slots[place].removalTransferTerm != raft.term,
            let target = raft.transferCandidates.first(where: {
                raft.isInStep($0) && !voters.contains($0)
            }),
            case .begun = transfer(raft.group, to: target)
        else { return nil }
        slots[place].removalTransferTerm = raft.term
        return target
    }
}
