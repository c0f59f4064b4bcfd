import Primitives
import RecordModel
import RecoveryRepository

/// The keys that archived changes have expunged. Their earlier versions are still in the recovery point and in
/// earlier segments, and a restore leaves them out.
package struct ExpungedKeys {
    /// The revision of each key's last expunge marker.
    private var revisions: [ArraySlice<UInt8>: Revision] = [:]

    var isEmpty: Bool { revisions.isEmpty }

    /// - Parameter row: the next archived change, in revision order.
    mutating func note(_ row: RowView) {
        // A copy, because the row's key would keep its whole pack in memory.
        if row.isExpunge { revisions[Bytes(row.key)[...]] = row.modRevision }
    }

    func erases(_ row: RowView) -> Bool {
        guard let revision = revisions[row.key] else { return false }
        return row.modRevision < revision && !row.isExpunge
    }

    /// The packs of a point that may hold one of the keys. A key's versions can span several.
    ///
    /// - Parameter lastKeys: of each pack.
    func select<Pack>(from packs: [Pack], lastKeys: [Bytes]) -> [Pack] {
        guard lastKeys.count == packs.count else { return packs }
        var keys = revisions.keys.sorted { compareBytes($0, $1) < 0 }[...]
        return zip(packs, lastKeys).compactMap { pack, last in
            guard let first = keys.first, compareBytes(first, last[...]) <= 0 else { return nil }
            keys = keys.drop { compareBytes($0, last[...]) < 0 }
            return pack
        }
    }

    /// Takes the erased ones among `rows` out of a keyspace's row count and digest.
    func subtract(_ rows: ArraySlice<UInt8>, from keyspace: inout RestoredKeyspace) throws {
        var (rest, erased) = (rows, LogicalDigest())
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            guard erases(row) else { continue }
            erased.add(row: row.encoded)
            // A manifest that understates its rows fails the restore's comparison of the counts.
            keyspace.rowCount &-= 1
        }
        keyspace.digest = keyspace.digest.subtracting(erased)
    }
}
