import FHIRSearch
import Primitives
import RecordModel
import RecordStore
import RecoveryRepository

/// Finds the incomplete transactions of a keyspace whose shards end at different times, by the number of versions that
/// each states. The transactions that have replaced their versions must go with them, and so on.
package struct TransactionCheck {
    /// The transactions up to this time are whole.
    var after: UInt64 = 0
    /// Up to this time, a missing version is more likely to have been expunged than to be lost.
    var covered = UInt64.max
    var mayBeCompacted = true

    /// - Parameter rows: of the shard with an index, at least those later than `after`, with those that a later expunge erases.
    func run(
        on shards: [RestoredKeyspace], scratch: String, warn: (String) -> Void,
        rows: (Int) throws -> any RowStream
    ) async throws -> Omission? {
        guard let map = shards.first?.metadata.shardMap, map.shards.count > 1 else { return nil }
        var (bounds, marks) = (Bounds(restored: after), ExternalSorter(scratch: scratch))
        for (index, shard) in shards.enumerated() {
            try await read(RowCursor(try rows(index)), of: shard, into: marks, &bounds)
        }
        var (torn, doubtful) = (Set<TransactionKey>(), UInt64?.none)
        let hasAll = shards.count == map.shards.count
        try Self.forEach(in: marks) { key, stated in
            guard key.time > bounds.restored, !stated[0].elementsEqual("\(stated.count)".utf8)
            else { return }
            if hasAll, key.time > bounds.removed { torn.insert(key) } else { doubtful = key.time }
        }
        if let doubtful {
            let cause = hasAll ? "compacted or expunged" : "in the shards that the backup lacks"
            warn(
                "keyspace \(map.keyspace) may have parts of transactions up to \(UTCTime(microseconds: doubtful)); their other versions are lost, or were \(cause)"
            )
        }
        guard let first = torn.map(\.time).min() else { return nil }
        let all = try await Self.withDependents(torn, from: first, shards.indices, scratch, rows)
        warn(
            "keyspace \(map.keyspace): left out \(torn.count.counting("transaction")) that the backup has only in part, from \(UTCTime(microseconds: first)) on, and \(all.count - torn.count) that built on them; `backup restore --allow-partial-transactions` keeps them"
        )
        return Omission(after: first - 1, transactions: all)
    }

    private struct Bounds {
        /// The transactions up to this time came with an earlier restore, which has checked them.
        var restored: UInt64
        /// Compaction or an expunge may have removed versions up to this time.
        var removed: UInt64 = 0
    }

    private func read(
        _ cursor: RowCursor, of shard: RestoredKeyspace, into marks: ExternalSorter,
        _ bounds: inout Bounds
    ) async throws {
        let own = shard.metadata.shardMap?.shards.first {
            shard.id.whole.shard($0.number) == shard.id
        }
        let floor = max(shard.point.floor(in: shard.id), own.map { $0.floor(of: $0.keys) } ?? .none)
        let ordered = max(floor, shard.metadata.merge?.revision ?? .none)
        var compacted = UInt64.max
        while let row = try await cursor.next() {
            let time = row.microseconds
            if row.modRevision > ordered {
                compacted = min(compacted, time &+ (row.transaction?.delay ?? 0) &- 1)
            }
            if row.modRevision <= shard.point.skippedRevisions.end {
                bounds.restored = max(bounds.restored, time)
            }
            if row.isExpunge, !(row.isByRetention && RetentionRecords.isShortLived(row.key)) {
                bounds.removed = max(bounds.removed, min(time, covered))
            }
            guard time > after, let mark = row.transaction else { continue }
            try marks.add(
                key: TransactionKey(row).ordered[...], value: ArraySlice("\(mark.versions)".utf8))
        }
        if mayBeCompacted, floor > max(.initial, shard.point.skippedRevisions.end) {
            bounds.removed = max(bounds.removed, compacted)
        }
    }

    private static func withDependents(
        _ torn: Set<TransactionKey>, from first: UInt64, _ shards: Range<Int>, _ scratch: String,
        _ rows: (Int) throws -> any RowStream
    ) async throws -> Set<TransactionKey> {
        // By transaction, the transactions whose versions it has replaced.
        let replaced = ExternalSorter(scratch: scratch)
        for index in shards {
            let cursor = RowCursor(try rows(index))
            var previous: RowView?
            while let row = try await cursor.next() {
                if let previous, previous.microseconds >= first, previous.key == row.key,
                    !row.isExpunge
                {
                    try replaced.add(
                        key: TransactionKey(row).ordered[...],
                        value: TransactionKey(previous).ordered[...])
                }
                previous = row
            }
        }
        var all = torn
        try forEach(in: replaced) { key, earlier in
            if try earlier.contains(where: { all.contains(try TransactionKey(ordered: $0)) }) {
                all.insert(key)
            }
        }
        return all
    }

    private static func forEach(
        in sorter: ExternalSorter, _ body: (TransactionKey, [ArraySlice<UInt8>]) throws -> Void
    ) throws {
        let cursor = try sorter.cursor()
        var next = try cursor.next()
        while let key = next?.key {
            var values: [ArraySlice<UInt8>] = []
            while let entry = next, entry.key == key {
                values.append(entry.value)
                next = try cursor.next()
            }
            try body(try TransactionKey(ordered: key), values)
        }
    }
}
