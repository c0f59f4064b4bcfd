import Primitives
import RecordModel
import StorageEngine

/// Checks that an export of a whole shard is complete, against sources other than the scan that produced it
/// (docs/operations/integrity.md, "Backups"):
///
/// 1. Table `revisions` lists every version written after the floor.
/// 2. Those changes also name every older version that was superseded after the floor.
/// 3. A live version at or below the floor has no row there. The live keys are therefore compared with the key
///    counts that apply maintains, where those are known, and counted again in reverse order.
///
/// The audit keeps pace with the export, so each step costs in proportion to the rows exported in it.
struct ExportAudit: Sendable {
    /// An order-independent summary of a set of versions.
    private struct Tally: Equatable {
        var count = 0
        var checksum: UInt64 = 0

        mutating func add(_ key: Bytes, _ revision: Revision, _ subRevision: UInt32 = 0) {
            var digest = EffectDigest()
            digest.add(key)
            digest.add(UInt64(bitPattern: revision.rawValue))
            digest.add(UInt64(subRevision))
            count += 1
            checksum &+= digest.value
        }
    }

    private struct Versions: Equatable {
        /// Written after the floor.
        var recent = Tally()
        /// Written at or below the floor and superseded after it. Without sub-revisions, which the first
        /// format of `revisions` does not record for them.
        var superseded = Tally()
    }

    private let reader: RecordReader
    private let floor: Revision
    private var exported = Versions()
    private var listed = Versions()
    /// The rows of `revisions` that have not been read yet.
    private var unreadChanges: RawRange
    private let parked = ParkedCursor()

    private var liveKeys = 0
    private var recountedKeys = 0
    /// The rows of `current` that have not been recounted yet.
    private var unrecountedRows: RawRange

    /// The number of live keys that apply has counted outside `uncountedRanges`; nil if unknown.
    private let maintainedCount: Int?
    private var uncountedRanges: ArraySlice<RawRange>
    private var liveKeysInCountedRanges = 0

    /// - Parameter floor: the export omits versions superseded at or below it; at least the history floor.
    init(_ reader: RecordReader, floor: Revision) {
        let layout = reader.layout
        self.reader = reader
        self.floor = floor
        unreadChanges = layout.revisions(after: floor)
        unrecountedRows = layout.currentRange
        let known = floor > .none ? reader.counter.known(layout.keysRange) : nil
        maintainedCount = known?.count
        uncountedRanges = (known?.unknown ?? [])[...]
    }

    /// Call once for each exported row, in order.
    mutating func add(_ row: RowScan.Row) {
        let place = row.place
        if place.revision > floor {
            exported.recent.add(row.key, place.revision, place.subRevision)
        } else if !place.isCurrent {
            exported.superseded.add(row.key, place.revision)
        }
        guard place.isCurrent, floor > .none else { return }
        liveKeys += 1
        let raw = reader.layout.current(row.key)
        while let range = uncountedRanges.first, !raw.precedes(range.upper) {
            uncountedRanges.removeFirst()
        }
        if uncountedRanges.first?.contains(raw) != true { liveKeysInCountedRanges += 1 }
    }

    /// Reads as many rows of the other sources as have been exported so far.
    mutating func catchUp() throws(RecordStoreError) {
        try readChanges(upTo: exported.recent.count)
        try recountKeys(upTo: liveKeys)
    }

    /// Call after the last row. Throws `.inconsistent` if the export is incomplete.
    mutating func finish() throws(RecordStoreError) {
        // One more than expected, to detect a source that has more.
        try readChanges(upTo: exported.recent.count + 1)
        try recountKeys(upTo: liveKeys + 1)
        guard exported == listed else {
            throw incomplete("its versions do not match the changes in table revisions")
        }
        guard floor > .none else { return }
        guard recountedKeys == liveKeys else {
            throw incomplete("a reverse scan does not find the same \(liveKeys) live keys")
        }
        if let maintainedCount, maintainedCount != liveKeysInCountedRanges {
            throw incomplete(
                "it has \(liveKeysInCountedRanges) live keys where \(maintainedCount) were counted")
        }
    }

    private func incomplete(_ reason: String) -> RecordStoreError {
        .inconsistent(
            "the export of keyspace \(reader.keyspace.name) failed its completeness check: \(reason)"
        )
    }

    private mutating func readChanges(upTo count: Int) throws(RecordStoreError) {
        guard listed.recent.count < count else { return }
        let cursor = try parked.cursor(unreadChanges, in: reader.tables)
        while listed.recent.count < count, let row = cursor.key {
            let (revision, subRevision) = try reader.layout.parse(revisions: row)
            let change = try StoredChange(decoding: cursor.value, under: row)
            listed.recent.add(change.key, revision, subRevision)
            if change.previousRevision > .none, change.previousRevision <= floor {
                listed.superseded.add(change.key, change.previousRevision)
            }
            try cursor.advance()
        }
        unreadChanges = parked.park(cursor, within: unreadChanges)
    }

    private mutating func recountKeys(upTo count: Int) throws(RecordStoreError) {
        guard floor > .none, recountedKeys < count else { return }
        do throws(StorageError) {
            let iterator = try reader.view.makeIterator(
                lower: unrecountedRows.lower, upper: unrecountedRows.upper)
            iterator.seekBackwards(to: unrecountedRows.upper)
            while iterator.isValid {
                recountedKeys += 1
                if recountedKeys == count {
                    unrecountedRows.upper = iterator.key
                    return
                }
                iterator.previous()
            }
            try iterator.checkStatus()
            unrecountedRows.upper = unrecountedRows.lower
        } catch {
            throw .storage(error)
        }
    }
}
