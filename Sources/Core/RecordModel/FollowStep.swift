import Primitives

/// One step of a standby's group (docs/formats/standby.md). It applies only while the group's cursor is `previous`, so it
/// may be proposed twice, late, or by two followers.
package struct FollowStep: Hashable, Sendable {
    package static let cursorBytesMax: Int = 8 << 10

    package var previous: Bytes
    /// Differs from every earlier cursor of the group.
    package var cursor: Bytes
    /// `VersionRow`s in the order of their revisions, from the group's own revision on.
    package var rows: Bytes
    /// What the rows reach, with the gaps among their revisions. Without it, the step only replaces the cursor.
    package var point: RestoreCommand.Point?

    package init(
        previous: Bytes, cursor: Bytes, rows: Bytes = [], point: RestoreCommand.Point? = nil
    ) {
        (self.previous, self.cursor, self.rows, self.point) = (previous, cursor, rows, point)
    }

    package func encode(into writer: inout ByteWriter) {
        for field in [previous, cursor, rows] { writer.writeLengthPrefixed(field) }
        writer.write(point != nil)
        point?.encode(into: &writer)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        previous = Bytes(try reader.readLengthPrefixed("previous"))
        cursor = Bytes(try reader.readLengthPrefixed("cursor"))
        rows = Bytes(try reader.readLengthPrefixed("rows"))
        if try reader.readBool("hasPoint") { point = try RestoreCommand.Point(decoding: &reader) }
    }
}

extension RestoreProgress {
    /// Starts the restore ID of a standby. The ID of the cluster that it follows comes next, in hexadecimal.
    package static let standbyPrefix: String = "standby:"

    /// The group is part of a standby, and has not been promoted.
    package var isStandby: Bool {
        phase != .active && restoreID.utf8.starts(with: Self.standbyPrefix.utf8)
    }

    /// It is a standby's and has all its rows, so its search index can be kept current.
    package var isFollowing: Bool { phase == .verified && isStandby }
}

extension TransferState {
    /// Names the fence of a cluster that hands over to its standby.
    package static let stepDownID: String = "step-down"
}
