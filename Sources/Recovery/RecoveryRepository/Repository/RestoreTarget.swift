import Primitives
import RecordModel

package enum RestoreTarget: Sendable {
    /// The repository's only point. It is an error if there is a choice.
    case only
    case latest
    /// Every write with a timestamp up to this time.
    case time(UTCTime)
    /// The other keyspaces are cut at this revision's timestamp.
    case revision(KeyspaceID, Revision)
    /// What the chain holds up to this manifest.
    case manifest(UInt64)
}
