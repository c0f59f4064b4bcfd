import Consensus
import MultiRaft

/// Availability zones as an operator sees them.
package struct ZoneReport: Sendable {
    package struct Seat: Sendable {
        package var member: MemberRecord
        /// A voter that has just answered.
        package var answers: Bool

        package init(member: MemberRecord, answers: Bool) {
            self.member = member
            self.answers = answers
        }
    }

    /// By id.
    package var members: [Seat]
    package var policy: ZonePolicy
    /// As `spined --zone` has it; empty: none.
    package var preferred: String
    /// In force: of the keyspace whose group asks for least, and overridden where any is.
    package var rule: ZoneRule
    /// Writes wait for a zone now.
    package var isWaiting: Bool
    /// Zones in which every write that is acknowledged now is, at least.
    package var zonesAssured: Int

    package init(
        members: [Seat], policy: ZonePolicy, preferred: String, rule: ZoneRule, isWaiting: Bool,
        zonesAssured: Int
    ) {
        self.members = members
        self.policy = policy
        self.preferred = preferred
        self.rule = rule
        self.isWaiting = isWaiting
        self.zonesAssured = zonesAssured
    }
}
