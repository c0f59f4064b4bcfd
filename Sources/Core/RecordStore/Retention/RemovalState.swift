import Primitives
import RecordModel
import StorageEngine

/// How far this replica has removed what compaction hides: the first row of table `removal`, written
/// in the batch that removes. Belongs to the replica alone: no snapshot, recovery point or digest
/// holds it, because replicas remove at their own pace (docs/formats/record-tables.md).
///
/// Invariants:
/// 1. `through` never falls, and is at most the floor of the shard.
/// 2. What changes below `place` superseded is gone, and so are their rows of `revisions`, but for those of
///    `place.revision` while that is the target.
/// 3. While `place` is at `through` nothing is left to remove up to `through`.
struct RemovalState: Hashable, Sendable {
    static let formatVersion: UInt8 = 1

    /// Reads at this revision and above have been spared, those below are no longer possible.
    var through = Revision.none
    /// The change to look at next.
    var place = Place(revision: .none, subRevision: 0)

    struct Place: Hashable, Sendable {
        var revision: Revision
        var subRevision: UInt32
    }

    static func load(
        from view: any ReadView, _ group: GroupID
    ) throws(RecordStoreError) -> RemovalState {
        let row = KeyLayout.removal(group)
        let raw = try storage { () throws(StorageError) in try view.value(for: row) }
        guard let raw else { return RemovalState() }
        return try SealedRow.decode(raw, version: formatVersion, under: row, table: "removal") {
            reader throws(DecodingFailure) in
            let through = Revision(Int64(bitPattern: try reader.readVarint("through")))
            let revision = Revision(Int64(bitPattern: try reader.readVarint("place.revision")))
            let at = reader.offset
            guard let sub = UInt32(exactly: try reader.readVarint("place.subRevision")) else {
                throw .invalid(field: "place.subRevision", offset: at)
            }
            return RemovalState(
                through: through, place: Place(revision: revision, subRevision: sub))
        }
    }

    func encode(_ group: GroupID) -> Bytes {
        var writer = ByteWriter(reserving: 24)
        writer.write(Self.formatVersion)
        writer.writeVarint(UInt64(bitPattern: through.rawValue))
        writer.writeVarint(UInt64(bitPattern: place.revision.rawValue))
        writer.writeVarint(UInt64(place.subRevision))
        return writer.seal(under: KeyLayout.removal(group))
    }
}

/// What one step of removal does at most, so that it holds up nothing: etcd's
/// `--experimental-compaction-batch-limit` is the model of the first.
package struct RemovalLimits: Hashable, Sendable {
    /// Rows of `revisions` that a step looks at; it deletes up to three rows for each.
    package var changes = 1_000
    /// Bytes of keys that a step deletes, give or take one change: keys may be long.
    package var keyBytes = 1 << 20

    package init() {}
}

/// What a step of removal has done.
package struct RemovalProgress: Hashable, Sendable {
    /// Rows deleted by the step.
    package var rowsRemoved: Int
    /// Everything that is hidden from reads at this revision is gone.
    package var through: Revision
    /// Where removal stops at present: the lowest of floor, retention and holds.
    package var target: Revision
    /// The compaction floor that the step found.
    package var floor: Revision
    package var isDone: Bool { through >= target }

    package init(rowsRemoved: Int, through: Revision, target: Revision, floor: Revision) {
        self.rowsRemoved = rowsRemoved
        self.through = through
        self.target = target
        self.floor = floor
    }
}
