import Primitives
import RecordModel

/// A group that waits for its restore is backed up as an empty one with this mark, so that the other groups' backups
/// need not wait. The mark is a hold, which every format carries. Backups leave out real holds with such a name.
extension KeyspaceMetadata {
    private static let closedName = Bytes((RetentionHold.backupPrefix + "closed").utf8)

    package static let closed = KeyspaceMetadata(holds: [
        RetentionHold(name: closedName, revision: .initial, expiry: 0)
    ])

    package var isClosed: Bool { holds.contains { $0.name == Self.closedName } }
}
