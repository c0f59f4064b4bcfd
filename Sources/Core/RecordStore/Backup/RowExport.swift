import Primitives
import RecordModel

extension RecordReader {
    /// An export of every version of every key that a read at the compaction floor or above can
    /// see, from the first row on: the same at every replica, however much of the rest is removed.
    /// Without arguments it is a backup, and throws before it ends unless `ExportAudit` finds it complete.
    ///
    /// - Parameters:
    ///   - last: leaves out what was written after this revision; nil: the newest, or the reader's moment.
    ///   - floor: leaves out what was superseded up to here; nil: what the keyspace has let go.
    package func exportRows(
        through last: Revision? = nil, hidingThrough floor: Revision? = nil
    ) throws(RecordReadFailure) -> RowExport {
        let shard = try shard()
        if let last { try check(last) }
        try checkPrepared(Footprint(KeyRange.everything), at: last)
        return RowExport(
            reader: self, last: shard.cut(last ?? revision),
            floor: max(floor ?? .none, historyFloor),
            isAudited: last == nil && floor == nil)
    }
}

/// Rows of a shard, pulled piece by piece: keys in order, the versions of a key from the oldest on.
/// It may move between threads.
package struct RowExport: Sendable {
    package let reader: RecordReader
    /// Rows given so far.
    package private(set) var count: UInt64 = 0
    /// Digest of the rows given so far.
    package private(set) var digest = LogicalDigest()
    /// True once all rows have been given.
    package private(set) var isAtEnd = false
    private var place: RowScan.Place?
    private let last: RevisionCut
    private let floor: Revision
    private var audit: ExportAudit?
    /// With the row that did not fit into the last piece.
    private let parked = ParkedScan<RowScan.Place?, (RowScan, RowScan.Row?)>()

    fileprivate init(reader: RecordReader, last: RevisionCut, floor: Revision, isAudited: Bool) {
        self.reader = reader
        self.last = last
        self.floor = floor
        audit = isAudited ? ExportAudit(reader, floor: floor) : nil
    }

    /// The next rows as `VersionRow` writes them, one after another; empty at the end. Returns early, with
    /// `isAtEnd` false, once the reader's `isAwaited` returns false.
    ///
    /// - Parameter maxBytes: where a piece ends. One row alone may be larger; otherwise a piece is
    ///   not.
    package mutating func nextRows(maxBytes: Int) throws(RecordStoreError) -> Bytes {
        if isAtEnd { return [] }
        var rows = ByteWriter(reserving: min(maxBytes, 1 << 20))
        let (scan, first) = try resume()
        var ahead = first
        defer { digest.add(rows: rows.bytes[...]) }
        while true {
            if ahead == nil { ahead = try scan.next() }
            guard let row = ahead.take() else {
                if scan.isCancelled { return rows.bytes }
                try audit?.finish()
                isAtEnd = true
                break
            }
            if row.place.revision > last.revision(of: row.key) {
                audit?.add(row)
                place = row.place
                continue
            }
            let size = VersionRow.size(key: row.key, fieldBytes: row.fields.count)
            if rows.count > 0, rows.count + size > maxBytes {
                ahead = row
                break
            }
            VersionRow.encode(key: row.key, fields: row.fields, into: &rows)
            audit?.add(row)
            count += 1
            place = row.place
            if rows.count >= maxBytes { break }
        }
        try audit?.catchUp()
        if !isAtEnd { parked.park((scan, ahead), at: place) }
        return rows.bytes
    }

    private func resume() throws(RecordStoreError) -> (RowScan, RowScan.Row?) {
        if let found = parked.take(at: place) { return found }
        let scan = try RowScan(reader.layout, reader.tables, hidingThrough: floor, after: place)
        scan.isAwaited = reader.isAwaited
        return (scan, nil)
    }
}
