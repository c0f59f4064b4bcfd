import Primitives
import RecordModel

/// The writes of one revision of one group, or of one transaction across groups, as the archive has them.
package struct ArchivedTransaction: Sendable {
    package struct Change: Sendable {
        /// The key's previous version, which may be a deletion; nil if the archive has none.
        package var before: RecordVersion?
        package var after: RecordVersion
        /// The partition, if it is not the transaction's `keyspace`.
        package var group: KeyspaceID?
    }

    /// The keyspace, or the partition of a FHIR base. Across groups, these two are those of one change.
    package var keyspace: KeyspaceID
    package var revision: Revision
    package var time: UTCTime
    /// nil for the server's own writes, and with authentication off.
    package var actor: String?
    /// False if its manifest was stored after a break-in.
    package var isTrusted: Bool
    /// Within a revision, in the order of their sub-revisions.
    package var changes: [Change]
    /// One of several pieces of a transaction that is too large for memory, such as a mass deletion.
    package var isPartial = false
    /// It wrote to several groups, and some of its versions are not in the archive.
    package var lacksVersions = false

    /// Its changes in each partition.
    package var parts: [ArchivedTransaction] {
        Dictionary(grouping: changes) { $0.group ?? keyspace }.map { group, own in
            var part = self
            (part.keyspace, part.revision, part.changes) = (group, own[0].after.modRevision, own)
            return part
        }
    }
}

extension ArchivedTransaction {
    /// One change, with the author and the time of `origin`.
    package init(
        of after: RecordVersion, over before: RecordVersion?, in group: KeyspaceID,
        as origin: RecordVersion
    ) {
        self.init(
            keyspace: group, revision: origin.modRevision, time: Authorship.Origin(origin).time,
            actor: origin.authorship.author, isTrusted: true,
            changes: [Change(before: before, after: after)])
    }
}
