import Primitives
import RecordModel
import RecordStore
import StorageEngine
import Synchronization

/// Counts the bytes of replicas that RocksDB estimates at 0, because their rows are in the memtables or within one block.
final class SmallReplicaSizes: Sendable {
    /// A count stops at these limits, and stands as a lower bound until the next flush. The replicas share the rows.
    private static let rowsMax = 65_536
    private static let rowsOfOneMin = 256
    /// Below `PlacementPlanner.weightMin`, so that uncompressed bytes never move a replica.
    private static let bytesMax: UInt64 = 16 << 20

    private struct Count {
        var index: LogIndex
        var bytes: UInt64 = 0
        var isAtLimit = false
    }

    private let counts = Mutex<[GroupID: Count]>([:])

    /// Reads only the replicas that have changed since the last call, and forgets those that are not given.
    func measure(_ stores: [GroupID: RecordStore], in engine: any StorageEngine) -> [GroupID:
        UInt64]
    {
        let known = counts.withLock { $0 }
        let rows = max(Self.rowsOfOneMin, Self.rowsMax / max(1, stores.count))
        var next: [GroupID: Count] = [:]
        for (group, store) in stores {
            if let count = known[group], count.isAtLimit || count.index == store.appliedIndex {
                next[group] = count
            } else {
                // After a failed read the estimate stands. Finding damage is the scrubber's job.
                next[group] = try? Self.count(group, at: store.appliedIndex, rowsMax: rows, engine)
            }
        }
        counts.withLock { [next] in $0 = next }
        return next.mapValues(\.bytes)
    }

    private static func count(
        _ group: GroupID, at index: LogIndex, rowsMax: Int, _ engine: any StorageEngine
    ) throws(StorageError) -> Count {
        let view = try engine.makeReadOnceView()
        var (count, rowsLeft) = (Count(index: index), rowsMax)
        for span in RecordStore.spans(of: KeyspaceID(group: group)) {
            let rows = try view.makeIterator(lower: span.lower, upper: span.upper)
            rows.seek(to: span.lower)
            while rows.isValid {
                count.bytes += UInt64(rows.withKey { $0.count } + rows.withValue { $0.count })
                rowsLeft -= 1
                count.isAtLimit = rowsLeft == 0 || count.bytes >= bytesMax
                if count.isAtLimit { return count }
                rows.next()
            }
            try rows.checkStatus()
        }
        return count
    }
}
