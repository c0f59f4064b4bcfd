import Primitives
import RecordModel
import StorageEngine

extension RecordReader {
    /// Up to this many versions are read to find their median. With more, the engine's estimates are used.
    private static let exactRowsMax = 10_000

    /// The start of a partition near the middle of the data, with versions on both sides; nil if there is none.
    /// History counts, because it takes space and is copied.
    func splitKey(_ rule: PartitionRule) throws(RecordStoreError) -> Bytes? {
        var sizes: [(key: Bytes, bytesBefore: Int)] = []
        var total = 0
        let scan = try RowScan(layout, tables, hidingThrough: historyFloor)
        var next = try scan.next()
        while let row = next, sizes.count < Self.exactRowsMax, total < 64 << 20 {
            sizes.append((row.key, total))
            total += row.key.count + row.fields.count
            next = try scan.next()
        }
        guard let first = sizes.first?.key, let last = sizes.last?.key else { return nil }
        var middle = sizes.first { $0.bytesBefore >= total / 2 }?.key ?? last
        if next != nil, let estimated = try estimatedMedian(from: first) {
            middle = estimated
        }

        func boundary(_ key: Bytes) -> Bytes? {
            let start = Bytes(rule.boundary(atOrBelow: key).prefix(ShardMap.boundaryBytesMax))
            return first.lexicographicallyPrecedes(start) ? start : nil
        }
        if let start = boundary(middle) { return start }
        // The first partition holds half of the data, or more.
        guard let end = rule.prefix(of: first).map(\.prefixSuccessor) ?? first + [0] else {
            return nil
        }
        return try storedKey(from: end).flatMap(boundary)
    }

    /// The first key from this one on that has a version, live or in the history.
    private func storedKey(from key: Bytes) throws(RecordStoreError) -> Bytes? {
        let start = RowScan.Place(key: key, revision: .none, subRevision: 0, isCurrent: false)
        return try RowScan(layout, tables, hidingThrough: historyFloor, after: start).next()?.key
    }

    /// Finds the median byte by byte. nil while all rows are in memory.
    private func estimatedMedian(from first: Bytes) throws(RecordStoreError) -> Bytes? {
        func bytes(_ end: KeyRange.End) -> UInt64 {
            let range = KeyRange(lower: first, end: end)
            return [layout.current(in: range), layout.history(in: range)].reduce(0) {
                $0 + ($1.isEmpty ? 0 : engine.approximateBytes(from: $1.lower, to: $1.upper))
            }
        }
        let half = bytes(.unbounded) / 2
        guard half > 0 else { return nil }
        var prefix: Bytes = []
        while prefix.count < PartitionRule.lengthMax {
            var byte: UInt8 = 0
            for bit in (0..<8).reversed() where bytes(.before(prefix + [byte | 1 << bit])) <= half {
                byte |= 1 << bit
            }
            guard let key = try storedKey(from: prefix + [byte]), key.starts(with: prefix + [byte])
            else { break }
            prefix.append(byte)
        }
        return try storedKey(from: prefix)
    }
}
