/// Whether a replica may show what its state holds.
package enum StateTrust: Hashable, Sendable {
    case trusted
    /// Replicas differ, and no majority says which of them is right: nobody reads until one does.
    /// Entries are applied, and digests compared.
    case disputed
    /// Wrong or damaged: a group snapshot takes its place. Nothing is read from it, applied to it or
    /// given to other replicas.
    case distrusted
}
