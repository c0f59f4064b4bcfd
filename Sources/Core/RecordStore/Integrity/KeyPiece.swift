import Primitives
import RecordModel

/// Some keys of a shard with all their versions as they stood at a revision: the same at every
/// replica, whatever has been written since, so that its digest tells rot that fits its checksum and
/// rows that are gone (docs/operations/integrity.md).
package struct KeyPiece: Hashable, Sendable {
    /// Keys above this one; empty: from the first.
    package var after: Bytes
    /// Up to this one; empty: to the last.
    package var through: Bytes
    /// Later versions are left out.
    package var revision: Revision
    /// What was superseded up to here is left out, whether removed or not.
    package var floor: Revision

    package init(after: Bytes, through: Bytes, revision: Revision, floor: Revision) {
        self.after = after
        self.through = through
        self.revision = revision
        self.floor = floor
    }
}

extension RecordReader {
    /// The next keys, as they stand now.
    ///
    /// - Parameter bytesTarget: of rows, at which the piece ends with its key.
    /// - Returns: nil while the shard is being restored.
    package func nextPiece(
        after: Bytes, bytesTarget: Int
    ) throws(RecordStoreError) -> (piece: KeyPiece, digest: LogicalDigest, bytes: Int)? {
        guard !isRestoring else { return nil }
        var piece = KeyPiece(
            after: after, through: [], revision: revision, floor: historyFloor)
        var digest = LogicalDigest()
        var (bytes, last) = (0, Bytes())
        try scan(piece) { row in
            if bytes >= bytesTarget, row.key != last {
                piece.through = last
                return false
            }
            last = row.key
            bytes += digest.add(row)
            return true
        }
        return (piece, digest, bytes)
    }

    /// What another replica's piece is here; nil when that cannot be told: this one has not come so far,
    /// has compacted more, or has expunged one of the keys since.
    package func digest(of piece: KeyPiece) throws(RecordStoreError) -> LogicalDigest? {
        guard hasHistory(of: piece) else { return nil }
        var digest = LogicalDigest()
        let isIntact = try scan(piece) { row in
            _ = digest.add(row)
            return true
        }
        return isIntact ? digest : nil
    }

    /// Whether one of the piece's keys has been expunged after its revision.
    package func hasExpunge(in piece: KeyPiece) throws(RecordStoreError) -> Bool {
        guard hasHistory(of: piece) else { return false }
        return try !scan(piece) { _ in true }
    }

    private func hasHistory(of piece: KeyPiece) -> Bool {
        !isRestoring && revision >= piece.revision && historyFloor <= piece.floor
    }

    private var isRestoring: Bool {
        restoreProgress.phase == .loading || restoreProgress.phase == .verified
    }

    /// - Parameter take: false ends the scan.
    /// - Returns: false if the scan stopped at an expunge marker from after the piece's revision.
    @discardableResult
    private func scan(
        _ piece: KeyPiece, _ take: (RowScan.Row) -> Bool
    ) throws(RecordStoreError) -> Bool {
        let scan = try RowScan(
            layout, tables, hidingThrough: piece.floor,
            after: piece.after.isEmpty
                ? nil
                : RowScan.Place(
                    key: piece.after, revision: Revision(.max), subRevision: .max, isCurrent: true))
        while let row = try scan.next() {
            if !piece.through.isEmpty, piece.through.lexicographicallyPrecedes(row.key) { break }
            if row.place.revision > piece.revision {
                if RecordVersion.isExpunge(fields: row.fields) { return false }
            } else if !take(row) {
                break
            }
        }
        return true
    }
}

extension LogicalDigest {
    /// - Returns: bytes of the row.
    mutating func add(_ row: RowScan.Row) -> Int {
        var encoded = ByteWriter(reserving: row.key.count + row.fields.count + 8)
        VersionRow.encode(key: row.key, fields: row.fields, into: &encoded)
        add(row: encoded.bytes)
        return encoded.count
    }
}
