import AccessModel
import RecordModel

/// Why a node did not answer a request. The cases differ in what the caller may do next.
package enum NodeError: Error, Hashable, Sendable {
    /// Certainly not done: no leader was known until the deadline. Try again, or another node.
    case noLeader
    /// Certainly not done: a queue of this node is full (`NodeLimits`), or the request waited in it until its deadline. Try again later.
    case overloaded
    /// Certainly not done, and never will be: larger than a log entry may be.
    case tooLarge(bytes: Int, limit: Int)
    /// Certainly not done: the node is stopping.
    case stopping
    /// A write was proposed and its fate is not known: it may be applied yet.
    case outcomeUnknown
    /// The same, while members of fewer zones answer than a write must be in.
    case zonesMissing(needed: Int)
    /// A read was not confirmed in time. Reads change nothing: try again.
    case readTimedOut
    /// This node's storage failed; the text is for the operator.
    case storage(String)
    /// Certainly not done: this node's copy of the keyspace is damaged, and another member's takes its
    /// place. Ask another node.
    case untrusted
    /// The state machine refused, on every replica alike.
    case refused(CommandRefusal)
    /// Certainly not done: access control did not admit the request.
    case denied(AccessDenial)
}
