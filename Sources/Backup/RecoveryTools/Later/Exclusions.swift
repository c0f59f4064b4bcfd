import Primitives

/// The transactions that an operator has attributed to an attack.
package struct Exclusions: Sendable {
    /// Matches a transaction that meets all of its fields.
    package struct Rule: Codable, Sendable {
        package var actor: String?
        package var from: UTCTime?
        /// Inclusive.
        package var to: UTCTime?

        package init(actor: String? = nil, from: UTCTime? = nil, to: UTCTime? = nil) {
            (self.actor, self.from, self.to) = (actor, from, to)
        }
    }

    package var rules: [Rule]

    package init(_ rules: [Rule] = []) { self.rules = rules }

    package func excludes(actor: String?, at time: UTCTime) -> Bool {
        rules.contains { rule in
            (rule.actor == nil || rule.actor == actor) && (rule.from ?? time) <= time
                && time <= (rule.to ?? time)
        }
    }
}
