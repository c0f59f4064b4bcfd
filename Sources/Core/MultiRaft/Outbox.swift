import Consensus
import Primitives

/// What leaves together, by node.
struct Outbox: Sendable {
    /// Ascending by node, none of them empty.
    private(set) var batches: [NodeBatch] = []

    mutating func append(_ message: RaftMessage, to node: NodeID, _ incarnation: UInt64) {
        let at = position(of: node, incarnation)
        batches[at].messages.append(message)
    }

    mutating func append(_ forward: ForwardedProposals, to node: NodeID, _ incarnation: UInt64) {
        let at = position(of: node, incarnation)
        batches[at].messages.forwards.append(forward)
    }

    mutating func append(_ refusal: ForwardRefused, to node: NodeID, _ incarnation: UInt64) {
        let at = position(of: node, incarnation)
        batches[at].messages.refusals.append(refusal)
    }

    mutating func append(_ alive: NodeHeartbeat, to node: NodeID, _ incarnation: UInt64) {
        let at = position(of: node, incarnation)
        batches[at].messages.alive = alive
    }

    /// Puts messages that were said earlier before those of this turn.
    mutating func prepend(_ earlier: consuming NodeMessages, to node: NodeID) {
        let at = position(of: node, earlier.incarnation)
        earlier.append(contentsOf: batches[at].messages)
        batches[at].messages = earlier
    }

    /// Whether a frame without entries or commands leaves for the node anyway.
    func hasUrgentPart(for node: NodeID) -> Bool {
        batches.contains { $0.to == node && $0.messages.hasUrgentPart }
    }

    /// The first node for which such a frame leaves.
    var firstUrgentNode: NodeID? { batches.first { $0.messages.hasUrgentPart }?.to }

    mutating func take() -> [NodeBatch] { exchange(&batches, with: []) }

    private mutating func position(of node: NodeID, _ incarnation: UInt64) -> Int {
        let at = batches.firstIndex { $0.to >= node } ?? batches.count
        if at == batches.count || batches[at].to != node {
            batches.append(NodeBatch(to: node, messages: NodeMessages(incarnation: incarnation)))
            for later in (at + 1..<batches.count).reversed() { batches.swapAt(later - 1, later) }
        }
        return at
    }
}
