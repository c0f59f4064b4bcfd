import Consensus
import Primitives

// Heartbeats of all groups between two nodes leave together, once per heartbeat interval, and are
// answered in one turn, and so together. Until the interval's end a heartbeat waits: a message may
// be delayed. One that carries a round does not wait, because reads or a leader's lease need its answer.
extension MultiRaft {
    mutating func releaseHeartbeats() {
        for held in heldHeartbeats {
            turn.outgoing.append(held.message, to: held.to, incarnation)
        }
        heldHeartbeats.removeAll(keepingCapacity: true)
    }
}
