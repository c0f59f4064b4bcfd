import Primitives

/// A query guard that keeps a group's next revision for a transaction's part, so that other parts can refer to it, or
/// reads can follow at the commit's time.
///
/// It stops all other writes of the group, so it lapses: a transaction in doubt then blocks only what its own reads and
/// writes concern, and its part gets a later revision.
package enum RevisionLock {
    /// In the group's own time, from the prepare on. It is part of what entries mean, as `CommandLimits` are.
    package static let microsecondsMax: UInt64 = 1_000_000

    /// As a guard's `since`, it takes the lock whatever the group's revision.
    package static let anyRevision = Revision(1 << 62)

    /// No record has this term.
    package static let clauses: [RecordQuery.Clause] = [
        RecordQuery.Clause(anyOf: [
            TermMatch(name: Bytes("$revision".utf8), values: .exact(Bytes("next".utf8)))
        ])
    ]
}

extension QueryGuard {
    /// Whether a transaction's part fails if any change has followed `since`. A guard without clauses is a stored
    /// form whose lock does not lapse.
    package var fixesRevision: Bool { clauses.isEmpty || clauses == RevisionLock.clauses }
}

extension Footprint {
    package var locksRevision: Bool { queries.contains(RevisionLock.clauses) }
}

extension PreparedTransaction {
    /// From this time on, it neither holds a `RevisionLock` nor keeps another transaction from taking one.
    package var revisionLockEnd: UInt64 { time + RevisionLock.microsecondsMax }
}
