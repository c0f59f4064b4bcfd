import Primitives

/// Matches a transaction that meets all of its fields. It is only data, which the planner and the
/// reconciliation each read in their own way.
package struct ExclusionRule: Codable, Hashable, Sendable {
    /// An empty name stands for the writes without an author.
    package var actor: String?
    package var from: UTCTime?
    /// Inclusive.
    package var to: UTCTime?
    /// With `revision`, one transaction: the name of its keyspace, or of its partition.
    package var keyspace: String?
    package var revision: Int64?
    /// Narrows it to the changes of one resource type or element, such as `Patient` or `Patient.name.family`. The name of a
    /// choice ends with `[x]`. Such a rule excludes no transaction.
    package var element: String?

    /// The rule for the whole transactions.
    package var widened: ExclusionRule {
        ExclusionRule(actor: actor, from: from, to: to, keyspace: keyspace, revision: revision)
    }

    package init(
        actor: String? = nil, from: UTCTime? = nil, to: UTCTime? = nil,
        keyspace: String? = nil, revision: Int64? = nil
    ) {
        (self.actor, self.from, self.to) = (actor, from, to)
        (self.keyspace, self.revision) = (keyspace, revision)
    }
}
