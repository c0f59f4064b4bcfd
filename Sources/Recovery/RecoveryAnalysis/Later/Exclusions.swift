import BackupRepository
import Primitives
import RecordModel
import RecoveryRepository

/// The transactions that an operator has attributed to an attack.
package struct Exclusions: Sendable {
    package typealias Rule = ExclusionRule

    /// An entry of the audit log, by the columns TIME and ACTOR of `audit search`.
    package struct Entry: Hashable, Sendable {
        package var actor: String
        package var time: UTCTime
    }

    package var rules: [Rule] { didSet { index() } }
    /// `resolved` replaces them with rules.
    package var entries: [Entry]
    /// The periods that hold the audit entry of a transaction outside them, for which `resolved` has added a rule.
    package var extended: Set<Rule> = []
    /// A list of transactions can be long, so rules for one moment are found by their time.
    private var moments: [UTCTime: [Rule]] = [:]
    private var periods: [Rule] = []

    package init(_ rules: [Rule] = [], entries: [Entry] = []) {
        (self.rules, self.entries) = (rules, entries)
        index()
    }

    /// Where only the author and the time are known. It cannot tell two transactions of one microsecond apart.
    package func excludes(actor: String?, at time: UTCTime) -> Bool {
        contains(actor, time) { _ in true }
    }

    package func excludes(_ transaction: ArchivedTransaction) -> Bool {
        transaction.changes.contains {
            excludes($0.after, in: $0.group ?? transaction.keyspace)
        }
    }

    /// A replayed version counts as its author's original write. A revert's version is excluded only by a rule that
    /// names its author or its transaction: a period must not undo an earlier recovery, but an intruder can set the
    /// mark too.
    ///
    /// - Parameter group: the keyspace, or the partition of a FHIR base.
    package func excludes(_ version: RecordVersion, in group: KeyspaceID) -> Bool {
        let (authorship, own) = (version.authorship, Authorship.Origin(version))
        let isNamed: Bool = contains(authorship.author, own.time) {
            $0.revision == own.revision.rawValue && $0.keyspace == group.name
        }
        if isNamed { return true }
        switch authorship.kind {
        case .direct: return contains(authorship.author, own.time) { $0.revision == nil }
        case .revert:
            return contains(authorship.author, own.time) { $0.revision == nil && $0.actor != nil }
        case .replay(_, let first):
            // The replay of a transaction across groups may know only its time.
            return contains(authorship.author, first.time) {
                $0.revision == nil || first.revision == .none
                    || $0.revision == first.revision.rawValue
            }
        }
    }

    /// For a replay, which must not trust a revert's mark: an intruder can set it, and would have the write replayed.
    package func excludesFromReplay(_ transaction: ArchivedTransaction) -> Bool {
        contains(transaction.actor, transaction.time) { $0.revision == nil }
            || excludes(transaction)
    }

    /// Fails if a transaction or an audit entry would be ignored.
    package func requireResolved() throws(BackupProblem) {
        guard entries.isEmpty, rules.allSatisfy(\.isResolved) else {
            throw BackupProblem(
                .refused,
                "an excluded transaction or audit entry has not been looked up in the archive; exclude it as NAME@TIME..TIME, with its commit time"
            )
        }
    }

    private func contains(_ actor: String?, _ time: UTCTime, where test: (Rule) -> Bool) -> Bool {
        func matches(_ rule: Rule) -> Bool {
            (rule.actor == nil || rule.names(actor)) && (rule.from ?? time) <= time
                && time <= (rule.to ?? time) && test(rule)
        }
        return periods.contains(where: matches) || moments[time]?.contains(where: matches) == true
    }

    private mutating func index() {
        (moments, periods) = ([:], [])
        for rule in rules where rule.isResolved && rule.element == nil {
            if let time = rule.from, time == rule.to {
                moments[time, default: []].append(rule)
            } else {
                periods.append(rule)
            }
        }
    }
}

extension ExclusionRule {
    /// A transaction's rule matches nothing until `resolved` has given it the commit time.
    package var isResolved: Bool { revision == nil || from != nil && from == to }

    package func names(_ author: String?) -> Bool {
        actor?.utf8.elementsEqual((author ?? "").utf8) == true
    }
}
