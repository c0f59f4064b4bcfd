import Primitives
import RecordModel

/// A group's derived index for a recovery point (docs/formats/repository.md, "Index packs"): its definition under the
/// empty key, each entry under its record's key, then the blocks of postings and an end mark under the empty key.
package struct IndexExport: Sendable {
    private let reader: RecordReader
    private var definition: Bytes?
    private var rest: RawRange
    private let parked = ParkedCursor()
    /// nil once the end mark has been given.
    private var postings: PostingExport?

    /// nil without a complete index: during a pass, the entries are of several generations. A pass that waits for a
    /// verification has changed none yet, so the entries alone can still be read.
    package init?(_ reader: RecordReader, withPostings: Bool) throws(RecordStoreError) {
        let shard = reader.uncheckedShard
        guard let state = try shard.derivedState(),
            state.cursor == nil || !withPostings && state.verification?.cursor != nil,
            let definition = try shard.derivedDefinition()
        else { return nil }
        (self.reader, self.definition) = (reader, definition)
        rest = RawRange(lower: reader.layout.derived(.entry), upper: reader.layout.derived(.term))
        if withPostings { postings = PostingExport(reader) }
    }

    /// nil after the last rows.
    package mutating func next(bytesTarget: Int) throws(RecordStoreError) -> PackedRows? {
        var rows = PackedRows()
        if let definition = definition.take() { rows.append([], definition) }
        let cursor = try parked.cursor(rest, in: reader.tables)
        while let row = cursor.key, rows.bytes.count < bytesTarget {
            let position = try KeyLayout.position(in: row.span, from: KeyLayout.derivedPrefixBytes)
            try DerivedValue.decode(cursor.value, under: row) { entry throws(DecodingFailure) in
                let key = try entry.readLengthPrefixed("key")
                var value = ByteWriter(reserving: entry.remaining + 16)
                value.writeVarint(UInt64(bitPattern: position.revision.rawValue))
                value.writeVarint(UInt64(position.subRevision))
                value.writeRaw(try entry.readRaw(count: entry.remaining, "terms"))
                rows.append(Bytes(key), value.bytes)
            }
            try cursor.advance()
        }
        rest = parked.park(cursor, within: rest)
        guard rows.bytes.isEmpty else { return rows }
        guard postings != nil else { return nil }
        if let blocks = try postings?.next(bytesTarget: bytesTarget) {
            for block in blocks { rows.append([], block.body) }
        } else {
            rows.append([], [])
            postings = nil
        }
        return rows
    }
}
