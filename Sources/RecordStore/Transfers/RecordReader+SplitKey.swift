import Primitives
import RecordModel
import StorageEngine

extension RecordReader {
    /// Up to this many live keys are read to find their median. With more, the engine's estimates are used.
    private static let exactKeysMax = 10_000

    /// The start of a partition near the middle of the data, with live keys on both sides; nil if there is none.
    func splitKey(_ rule: PartitionRule) throws(RecordStoreError) -> Bytes? {
        var sizes: [(key: Bytes, bytesBefore: Int)] = []
        var total = 0
        let cursor = try tables.cursor(layout.keysRange)
        while let row = cursor.key, sizes.count < Self.exactKeysMax, total < 64 << 20 {
            sizes.append((try layout.key(ofCurrent: row), total))
            total += row.count + cursor.value.count
            try cursor.advance()
        }
        guard let first = sizes.first?.key, let last = sizes.last?.key else { return nil }
        var middle = sizes.first { $0.bytesBefore >= total / 2 }?.key ?? last
        if cursor.key != nil, let estimated = try estimatedMedian(from: first) {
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
        return try liveKey(from: end).flatMap(boundary)
    }

    private func liveKey(from key: Bytes) throws(RecordStoreError) -> Bytes? {
        let cursor = try tables.cursor(layout.current(in: KeyRange(lower: key, end: .unbounded)))
        guard let row = cursor.key else { return nil }
        return try layout.key(ofCurrent: row)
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
            guard let key = try liveKey(from: prefix + [byte]), key.starts(with: prefix + [byte])
            else { break }
            prefix.append(byte)
        }
        return try liveKey(from: prefix)
    }
}
