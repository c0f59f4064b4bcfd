import FHIRSearch
import NHSRecords
import Primitives
import RecordModel

/// Finds the archived reverts that have undone writes which the exclusions keep.
///
/// An intruder can mark any write as a revert's, so the mark only leads to warnings. A refusal would let such a write
/// prevent its own exclusion, and excluding the undone writes would let it remove honest ones.
package struct ArchivedReverts {
    private struct Pair: Hashable {
        var reverter: String
        var writer: String
        var isExcluded: Bool
    }

    /// Further pairs of authors are counted together.
    private static let pairsMax: Int = 1_000
    private static let alarm: String = "THE DAMAGE THAT A REVERT UNDID RETURNS"

    /// Some write with a revert's mark is not excluded.
    package private(set) var isAnyReplayed: Bool = false
    private let start: UTCTime
    private let exclusions: Exclusions
    /// The number of a revert's changes, with the times of the first and the last.
    private var undone: [Pair: Timeline.Harm] = [:]

    /// - Parameter start: the writes through this time stay, whatever the exclusions say.
    package init(after start: UTCTime, excluding exclusions: Exclusions) {
        (self.start, self.exclusions) = (start, exclusions)
    }

    /// Whether the warning is one of `returningDamage`.
    package static func isAlarm(_ warning: String) -> Bool { warning.hasPrefix(alarm) }

    package mutating func take(_ transaction: ArchivedTransaction, isExcluded: Bool) {
        for change in transaction.changes where change.after.authorship.kind == .revert {
            if transaction.keyspace.isFHIR, ReplayedRecords.isDerived(change.after.key, .nhs) {
                continue
            }
            if !isExcluded { isAnyReplayed = true }
            if let before = change.before, Authorship.Origin(before).time > start,
                exclusions.excludes(before, in: change.group ?? transaction.keyspace)
            {
                continue
            }
            var pair = Pair(
                reverter: ActorTally.Share(name: transaction.actor ?? "").author,
                writer: ActorTally.Share(name: change.before?.authorship.author ?? "").author,
                isExcluded: isExcluded)
            if undone[pair] == nil, undone.count >= Self.pairsMax {
                (pair.reverter, pair.writer) = ("other users", "other users")
            }
            let time: UInt64 = transaction.time.microseconds
            undone[pair, default: .init()].add(Timeline.Harm(count: 1, first: time, last: time))
        }
    }

    /// Warns of the reverts that are excluded.
    package var returningDamage: [String] {
        Timeline.listed(sentences(excluded: true), "reverts are excluded") {
            "\(Self.alarm): \($0). This revert is excluded, but those writes are not. If your team ran it, exclude those writes and not the revert"
        }
    }

    /// Warns of the reverts that a replay repeats.
    package var repeated: [String] {
        Timeline.listed(sentences(excluded: false), "reverts are replayed") {
            "\($0). Neither is excluded, so those writes come back and the replay undoes them again, unless it sets the revert aside as untrusted. If they were an attack, add the revert's exclusions to this plan"
        }
    }

    /// The largest first.
    private func sentences(excluded: Bool) -> [String] {
        var found: [(count: Int, text: String)] = []
        for (pair, changes) in undone where pair.isExcluded == excluded {
            let first = UTCTime(microseconds: changes.first)
            let last = UTCTime(microseconds: changes.last)
            let text: String =
                "a revert by \(pair.reverter), from \(first) to \(last), undid the writes of \(pair.writer) to \(changes.count.counting("record"))"
            found.append((changes.count, text))
        }
        return found.sorted { ($1.count, $0.text) < ($0.count, $1.text) }.map(\.text)
    }
}
