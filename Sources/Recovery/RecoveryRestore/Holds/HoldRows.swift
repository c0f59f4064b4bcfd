import Primitives
import RecordModel

/// The rows that `SourceWithHolds` has added to a group.
package struct HoldRows: Sendable {
    /// Of the holds alone.
    package var count = 0
    package var marks = 0
    /// Also the marker, the blocks of NHS numbers and the revocations.
    package var rows = 0
    package var digest = LogicalDigest()
    /// No row can have an empty group's revision, so the group moves on.
    package var movesRevision = false

    package init() {}
}

extension RestoredKeyspace {
    /// As the backup has it.
    package var withoutHolds: RestoredKeyspace {
        guard holds.rows > 0 else { return self }
        var original = self
        original.rowCount -= UInt64(holds.rows)
        (original.digest, original.holds) = (digest.subtracting(holds.digest), HoldRows())
        if holds.movesRevision {
            (original.point.revision, original.point.skippedRevisions) = (.initial, .none)
        }
        return original
    }
}
