import Primitives
import RecordModel

/// The writes of one revision of one group, as the archive has them.
package struct ArchivedTransaction: Sendable {
    package struct Change: Sendable {
        /// The key's previous version, which may be a deletion; nil if the archive has none.
        package var before: RecordVersion?
        package var after: RecordVersion
    }

    /// The keyspace, or the partition of a FHIR base.
    package var keyspace: KeyspaceID
    package var revision: Revision
    package var time: UTCTime
    /// nil for the server's own writes, and with authentication off.
    package var actor: String?
    /// False if its manifest was stored after a break-in.
    package var isTrusted: Bool
    /// In the order of their sub-revisions.
    package var changes: [Change]
    /// One of several pieces of a transaction that is too large for memory, such as a mass deletion.
    package var isPartial = false
}
