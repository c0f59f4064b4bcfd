import Primitives
import RecordModel

/// A period in which one member may have answered requests whose entries are not in the audit log.
package struct AuditGap: Hashable, Sendable, CustomStringConvertible {
    /// Of the entries about a member's journal. The index finds them by it.
    package static let actor = "spined"
    private static let operation = "Audit/Gap"

    private let member: String
    package let from, until: UTCTime
    private let cause: String

    package init(member: String, from: UTCTime, until: UTCTime, cause: String) {
        (self.member, self.from, self.until, self.cause) = (member, from, until, cause)
    }

    /// Returns nil for any other entry.
    package init?(_ entry: AuditEntry) {
        guard entry.kind == .result, entry.operation == Self.operation else { return nil }
        let words = entry.detail.split(separator: " ", maxSplits: 5).map(String.init)
        guard words.count == 6, let from = try? UTCTime(parsing: words[3]) else { return nil }
        self.init(member: words[1], from: from, until: entry.time, cause: words[5])
    }

    package var entry: AuditEntry {
        var entry = AuditEntry(
            .result, actor: Self.actor, operation: Self.operation, keyspace: .system)
        (entry.time, entry.outcome) = (until, "lost")
        entry.detail = "member \(member) since \(from) because \(cause)"
        return entry
    }

    /// Matches the entries of the gaps that end in or after a search's period.
    package static func filter(for search: AuditFilter) -> AuditFilter {
        var filter = AuditFilter()
        (filter.actor, filter.since) = (actor, search.since)
        return filter
    }

    package func overlaps(_ search: AuditFilter) -> Bool {
        search.since ?? from <= until && from < search.until ?? until
    }

    package var description: String {
        "the entries of member \(member) from \(from) until \(until) may be missing, because \(cause)"
    }
}
