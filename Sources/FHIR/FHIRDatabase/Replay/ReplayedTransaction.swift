import FHIRSearch
import Primitives
import RecordModel

/// One archived transaction, as a replay receives it.
package struct ReplayedTransaction: Sendable {
    package struct Change: Sendable {
        /// nil if the key had no version.
        package var before: RecordVersion?
        package var after: RecordVersion

        package init(before: RecordVersion?, after: RecordVersion) {
            (self.before, self.after) = (before, after)
        }

        package var key: Bytes { after.key }
        package var name: String { String(decoding: key, as: UTF8.self) }
        var origin: Authorship.Origin { Authorship.Origin(after) }

        /// Of a version that repeats it.
        var authorship: Authorship {
            let archived = after.authorship
            return Authorship(
                author: archived.author, .replay(origin, first: archived.first ?? origin))
        }
    }

    package internal(set) var changes: [Change]
    package let isTrusted: Bool
    package let time: UTCTime
    package let author: String?
    let isRevert: Bool
    /// Their targets may have been left out.
    var doubtfulReferences: Set<ReplayedRecords.Reference>
    /// The URL under which a Subscription was switched on.
    var subscriptionBase: String?
    /// Why it cannot be replayed in any state.
    var fault: String?

    /// nil unless the changes are those of one revision or one transaction across groups, each of another key.
    package init?(
        _ changes: [Change], _ services: ServiceTerms, isTrusted: Bool,
        doubtfulReferences: Set<ReplayedRecords.Reference> = []
    ) {
        guard let first = changes.first?.after else { return nil }
        func belongs(_ version: RecordVersion) -> Bool {
            guard let mark = first.transaction else {
                return version.modRevision == first.modRevision
            }
            return version.transaction?.nonce == mark.nonce && version.timestamp == first.timestamp
        }
        // Each partition has its own derived keys.
        let keys = changes.map(\.key).filter {
            first.transaction == nil || !ReplayedRecords.isDerived($0, services)
        }
        guard Set(keys).count == keys.count,
            changes.allSatisfy({
                belongs($0.after) && $0.after.modRevision.rawValue < .max
                    && $0.before?.key ?? $0.key == $0.key
                    && (!$0.after.isExpunge || changes.count == 1)
            })
        else { return nil }
        let archived = first.authorship
        (self.changes, self.isTrusted) = (changes, isTrusted)
        self.doubtfulReferences = doubtfulReferences
        (time, author) = (Authorship.Origin(first).time, archived.author)
        isRevert = archived.kind == .revert
    }

    /// Of the versions that repeat some of its changes in one log entry. If they had several revisions, it names none.
    package func authorship(of changes: [Change]) -> Authorship {
        let own = changes[0].authorship
        if changes.allSatisfy({ $0.authorship == own }) { return own }
        return Authorship(
            author: author,
            .replay(
                .init(revision: .none, time: time),
                first: .init(revision: .none, time: own.first?.time ?? time)))
    }
}

package enum ReplayOutcome: Equatable, Sendable {
    /// By this call or an earlier one.
    case replayed
    /// Nothing has undone it.
    case present
    /// It replaced versions that are left out, and its records already had the contents that it wrote.
    case redundant
    /// The reason may quote a record.
    case setAside(String)
}

package struct ReplayOptions: Sendable {
    /// Writes that the operator attributes to an attack.
    package struct Attack: Sendable {
        /// nil for all.
        var author: String?
        var from, to: UTCTime

        package init(author: String?, from: UTCTime, to: UTCTime) {
            (self.author, self.from, self.to) = (author, from, to)
        }
    }

    /// A revert leaves a record that the attack has put back to its earlier content, and so has undone honest writes.
    package var attacks: [Attack] = []
    /// A compaction may have removed the versions that show the replay of transactions up to this time.
    package var forgottenThrough: UTCTime?
    /// The operator has the role expunge.
    package var mayExpunge = true

    package init() {}
}
