import Primitives
import RecordModel

/// An applied change to what a keyspace keeps or may erase, for the server's log.
package enum AuditEvent: Hashable, Sendable {
    case retentionSet(previous: Retention, new: Retention, erasesHistory: Bool)
    /// `previous` is the hold of the same name that it replaces.
    case holdSet(RetentionHold, previous: RetentionHold?)
    case holdReleased(RetentionHold)
    case holdExpired(RetentionHold)
    /// Follows another event of the same entry: versions superseded up to `new` are now erased.
    case historyFloorRaised(previous: Revision, new: Revision)
    /// `discardedID` is the unfinished restore whose rows were dropped.
    case restoreBegun(restoreID: String, revision: Revision, discardedID: String?)
    case restoreActivated(restoreID: String, SkippedRevisions.Gap, historyFloor: Revision)
    case restoreAborted(restoreID: String, rowsDropped: UInt64)
    /// A transfer has changed the phase.
    case transferred(id: String, TransferState.Phase, revision: Revision)
    /// `revision` is the expunge marker's.
    case expunged(revision: Revision, versions: Int)
}
