import Primitives

/// An entry that was read from the audit log.
package struct LoggedEntry: Sendable {
    /// Orders all entries by time.
    package struct Position: Comparable, Sendable {
        package var time: UTCTime
        /// Unique, and valid as a FHIR id.
        package var id: String

        package init(time: UTCTime, id: String) { (self.time, self.id) = (time, id) }

        package static func < (a: Self, b: Self) -> Bool { (a.time, a.id) < (b.time, b.id) }
    }

    package var entry: AuditEntry
    package var position: Position
    /// The member that recorded it.
    package var member: UInt64

    package init(_ entry: AuditEntry, id: String, member: UInt64) {
        (self.entry, self.member) = (entry, member)
        position = Position(time: entry.time, id: id)
    }
}

/// The result of a search of the cluster's audit log.
package struct LoggedEntries: Sendable {
    package var entries: [LoggedEntry]
    /// The cluster no longer has its oldest entries, of which some may have matched.
    package var isTrimmed: Bool
    package var survey = AuditSurvey()
    /// Those in the period of the search.
    package var gaps: [AuditGap] = []

    package init(_ entries: [LoggedEntry], isTrimmed: Bool) {
        (self.entries, self.isTrimmed) = (entries, isTrimmed)
    }
}
