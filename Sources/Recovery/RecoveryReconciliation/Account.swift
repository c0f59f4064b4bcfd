import BackupRepository
import Primitives

/// The totals of a reconciliation (docs/reference/recovery.md). It names no record, so a signed report can hold it.
package struct Account: Codable, Equatable, Sendable {
    /// Why a record differs from the end of the archive. If several apply, the first counts.
    package enum Kind: String, CaseIterable, Sendable {
        case unaccounted
        /// The revert or the replay has listed it.
        case review
        case held
        /// The reconciliation itself lists it for review.
        case doubtful
        /// A person has closed its item of the worklist.
        case accepted
        /// A client has written it after the plan's end.
        case later
        /// Its excluded writes are absent.
        case excluded
        /// A lease or retention decides about it.
        case bookkeeping

        /// It awaits a person.
        var isOpen: Bool { [.unaccounted, .review, .held, .doubtful].contains(self) }

        var words: String {
            switch self {
            case .unaccounted: "unaccounted"
            case .review: "listed for review"
            case .held: "held"
            case .doubtful: "doubtful"
            case .accepted: "accepted by the team"
            case .later: "written after the plan's end"
            case .excluded: "without their excluded writes"
            case .bookkeeping: "left to leases and retention"
            }
        }
    }

    /// A difference in keyspaces, loads, settings, users, roles or approvers.
    package struct Change: Codable, Equatable, Sendable {
        /// The most urgent first.
        package enum State: String, CaseIterable, Codable, Sendable {
            /// An excluded actor made it, and it is in force.
            case unaccounted
            /// A right without a known honest author, or records that the cluster lacks.
            case urgent
            case open
            /// Nothing remains to do.
            case settled
        }

        package var state: State
        package var description: String
        package var author: String?
        package var time: UTCTime?
        /// nil if it is settled.
        package var remedy: String?
        package var keyspace: String?
        /// Of a load.
        package var records: Int?

        /// The one in `remedy`, whose other words no user has chosen.
        package var command: String? {
            guard let remedy, let start = remedy.firstIndex(of: "`"),
                let end = remedy.lastIndex(of: "`"), start < end
            else { return nil }
            return String(remedy[start..<end].dropFirst())
        }

        package var sentence: String {
            let source: String =
                author.map { " (by \($0) at \(time?.wholeSeconds ?? "an unknown time"))" }
                ?? " (the audit log names nobody)"
            return description + source + (remedy.map { ": \($0)" } ?? "")
        }
    }

    /// A period that the archive lacks.
    package struct Gap: Codable, Equatable, Sendable {
        package var from: UTCTime
        /// nil if its end is not known.
        package var to: UTCTime?
        /// nil for all keyspaces.
        package var keyspace: String?
        package var reason: String

        var sentence: String {
            let place: String = keyspace.map { " to keyspace \($0)" } ?? ""
            let end: String = to.map { " and up to \($0)" } ?? ""
            return "the archive may lack writes\(place) after \(from)\(end): \(reason)"
        }
    }

    /// The list of differences has the others.
    static let changesMax: Int = 100

    package let isForecast: Bool
    /// The number of records of each `Kind` that has any.
    package private(set) var records: [String: Int] = [:]
    /// The records with honest writes after the clean moment that are in no other count.
    package internal(set) var honest: Int = 0
    /// The first `changesMax`, by state.
    package private(set) var changes: [Change] = []
    /// The number of changes of each `Change.State` that has any.
    package private(set) var changeCounts: [String: Int] = [:]
    package internal(set) var gaps: [Gap] = []
    /// Findings about many records, such as a mass deletion.
    package internal(set) var alerts: [String] = []
    /// What could not be compared.
    package internal(set) var notes: [String] = []
    /// The keyspaces whose records the caller may not read; nil if there are none.
    package internal(set) var uncompared: [String]?
    /// The path of the CSV file, if one was written.
    package internal(set) var list: String?

    init(isForecast: Bool) { self.isForecast = isForecast }

    package subscript(kind: Kind) -> Int { records[kind.rawValue] ?? 0 }
    package subscript(changes state: Change.State) -> Int { changeCounts[state.rawValue] ?? 0 }

    mutating func count(_ kind: Kind) { records[kind.rawValue, default: 0] += 1 }

    mutating func take(_ all: [Change]) {
        for state in Change.State.allCases {
            let own: [Change] = all.filter { $0.state == state }
            if !own.isEmpty { changeCounts[state.rawValue] = own.count }
            changes += own.prefix(Self.changesMax - changes.count)
        }
    }

    /// Rejects the counts of an edited file, which could overflow or cancel each other out.
    package func requireSoundCounts(in name: String) throws(BackupProblem) {
        let counts: [Int] = Array(records.values) + changeCounts.values + [honest]
        guard !counts.allSatisfy((0..<1 << 48).contains) else { return }
        throw BackupProblem(
            .malformed, object: name, "its account has an impossible count; put the original back")
    }

    /// Records and administrative changes together.
    package var unaccounted: Int { self[.unaccounted] + self[changes: .unaccounted] }
    /// Whether a run may say "recovered".
    package var isComplete: Bool { unaccounted == 0 }

    /// Qualifies any statement that the recovery is complete.
    package var limitation: String? {
        uncompared.map {
            "the records of \($0.count == 1 ? "keyspace" : "keyspaces") \($0.joined(separator: ", ")) are NOT compared, for lack of permission to read them"
        }
    }

    /// For a table. Counts of 0 are left out, except that of the unaccounted differences.
    package var totals: [(name: String, count: Int)] {
        let kinds: [(name: String, count: Int)] = Kind.allCases.dropFirst().map {
            ("Records \($0.words)", self[$0])
        }
        let others: [(name: String, count: Int)] = [
            ("Records with their honest writes", honest),
            ("Administrative changes", changeCounts.values.reduce(0, +)),
            ("Gaps in the archive", gaps.count),
        ]
        return [("Unaccounted differences", unaccounted)] + (kinds + others).filter { $0.count > 0 }
    }

    /// For people, like `warnings` and `tasks`. Users' text in them is not escaped.
    package var lines: [String] {
        totals.map { "\($0.name): \($0.count)" } + changes.map(\.sentence) + gaps.map(\.sentence)
            + notes + (limitation.map { [$0] } ?? [])
    }

    /// What the approver of a plan must not miss.
    package var warnings: [String] {
        let limits: [String] = limitation.map { [$0] } ?? []
        return sentences(of: [.unaccounted, .urgent]) + alerts + gaps.map(\.sentence) + limits
    }

    /// The open administrative changes, and `otherTasks`. The worklist has the records.
    package var tasks: [String] { sentences(of: [.unaccounted, .urgent, .open]) + otherTasks }

    package var otherTasks: [String] {
        var tasks: [String] = []
        if let limitation {
            tasks.append(
                "run `spinectl recover check` as a user who may read every keyspace, because \(limitation)"
            )
        }
        return tasks + alerts
            + gaps.map { "ask clients to send their writes again, because \($0.sentence)" }
    }

    private func sentences(of states: [Change.State]) -> [String] {
        let shown: [String] = changes.filter { states.contains($0.state) }.map(\.sentence)
        let more: Int = states.reduce(-shown.count) { $0 + self[changes: $1] }
        guard more > 0 else { return shown }
        return shown + [
            "see \(more.counting("more administrative change")) in \(list ?? "the list of differences")"
        ]
    }
}
