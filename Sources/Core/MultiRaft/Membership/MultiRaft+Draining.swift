import Consensus
import Primitives

extension MultiRaft {
    /// Transfers each group that this drained node leads to a voter of a higher priority. Raft would do the same
    /// after several election timeouts. This tries once per term, because writes wait during a transfer.
    package mutating func transferLeadershipForDrain() {
        for place in slots.indices where slots[place].raft.role == .leader {
            let raft = slots[place].raft
            let own = raft.configuration.member(raft.replica)?.priority ?? 0
            let target = raft.transferCandidates.first { candidate in
                guard let member = raft.configuration.member(candidate) else { return false }
                return member.priority > own && isHeard(member.node) && raft.isInStep(candidate)
            }
            guard slots[place].drainTransferTerm != raft.term, let target,
                case .begun = transfer(raft.group, to: target)
            else { continue }
            slots[place].drainTransferTerm = raft.term
        }
    }
}
