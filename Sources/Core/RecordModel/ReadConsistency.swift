/// What a read must see, of the node that is asked.
package enum ReadConsistency: Hashable, Sendable {
    /// Every write that was answered before the read.
    case linearizable
    /// Every write that was answered so long before the read, or longer.
    case within(Duration)
    /// What the node has applied, whatever that is.
    case applied
}
