import Primitives
import RecordModel
import StorageEngine

/// When the leader moves loose postings into blocks.
package struct PackingPolicy: Sendable {
    /// Of loose rows on disk. They must also be half as large as the blocks, which bounds how often a block is rewritten.
    package var looseBytesMin: UInt64 = 4 << 20
    /// An index pass that has visited this many records is followed by packing.
    package var visitedMin: UInt64 = 200
    package var rowsMax = DerivedCommand.packedRowsMax
    /// Of one step: the blocks that it rewrites, and those of them that are not next to the one before. Apply waits for
    /// the disk at each of the latter.
    package var blocksMax = 512
    package var seeksMax = 32

    package init() {}
}

extension RecordReader {
    /// nil if no packing is needed.
    package func nextPackingCommand(_ policy: PackingPolicy = PackingPolicy())
        throws(RecordReadFailure) -> DerivedCommand?
    {
        guard transfer.phase == .serving, let index = try derivedState() else { return nil }
        if let packing = index.packing, let cursor = packing.cursor {
            let rows = try read { shard throws(RecordStoreError) in
                try stepRows(from: cursor, ofEpoch: packing.epoch - 1, policy, shard.tables)
            }
            return .pack(epoch: packing.epoch, rows: rows)
        }
        guard index.cursor == nil else { return nil }
        let epoch = index.packing?.epoch ?? 0
        func bytes(_ rows: RawRange) -> UInt64 {
            engine.approximateBytes(from: rows.lower, to: rows.upper)
        }
        if index.visited < policy.visitedMin || index.packing?.pass == index.pass {
            let loose = bytes(layout.looseRange(epoch: epoch))
            guard loose >= policy.looseBytesMin, loose >= bytes(layout.derivedRange(.block)) / 2
            else {
                return nil
            }
        }
        return .pack(epoch: epoch + 1, rows: 0)
    }

    /// As many rows as one step can take within the policy's limits.
    private func stepRows(
        from cursor: Bytes, ofEpoch epoch: UInt64, _ policy: PackingPolicy, _ tables: TableView
    )
        throws(RecordStoreError) -> Int
    {
        let (range, all) = (layout.looseRange(epoch: epoch), layout.derivedRange(.block))
        let blocks = try tables.cursor(RawRange(lower: all.lower + cursor, upper: all.upper))
        guard blocks.key != nil else { return policy.rowsMax }
        let loose = try tables.cursor(RawRange(lower: range.lower + cursor, upper: range.upper))
        var (rows, blockCount, seeks) = (0, 1, 0)
        while let row = loose.key, rows < policy.rowsMax {
            let target = all.lower + row[range.lower.count...]
            if blocks.key?.precedes(target) == true {
                if rows > 0, blockCount >= policy.blocksMax || seeks >= policy.seeksMax {
                    return rows
                }
                blockCount += 1
                try blocks.advance()
                if blocks.key?.precedes(target) == true {
                    seeks += 1
                    try blocks.seek(to: target)
                }
            }
            rows += 1
            try loose.advance()
        }
        return rows
    }
}
