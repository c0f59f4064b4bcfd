import Primitives
import RecordModel

/// A group's derived index for a recovery point (docs/formats/repository.md, "Index packs"): its definition under the
/// empty key, then each entry under its record's key.
package struct IndexExport: Sendable {
    private let reader: RecordReader
    private var definition: Bytes?
    private var rest: RawRange
    private let parked = ParkedCursor()

    /// nil without a complete index: during a pass, the entries are of several generations.
    package init?(_ reader: RecordReader) throws(RecordStoreError) {
        let shard = reader.uncheckedShard
        guard let state = try shard.derivedState(), state.cursor == nil,
            let definition = try shard.derivedDefinition()
        else { return nil }
        (self.reader, self.definition) = (reader, definition)
        rest = RawRange(lower: reader.layout.derived(.entry), upper: reader.layout.derived(.term))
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
        return rows.bytes.isEmpty ? nil : rows
    }
}

/// The value of an entry that `IndexExport` wrote. It borrows its bytes.
package struct ExportedEntry {
    private let revision, subRevision, microseconds: UInt64
    /// Their count, then each with its length.
    let terms: PackedRows.Raw

    package init(_ value: PackedRows.Raw) throws(DecodingFailure) {
        var offset = 0
        revision = try PackedRows.varint(in: value, at: &offset)
        subRevision = try PackedRows.varint(in: value, at: &offset)
        microseconds = try PackedRows.varint(in: value, at: &offset)
        terms = PackedRows.Raw(rebasing: value[offset...])
    }

    /// - Parameter row: has the entry's key.
    package func describes(_ row: RowView) -> Bool {
        revision == UInt64(bitPattern: row.modRevision.rawValue)
            && subRevision == UInt64(row.subRevision) && microseconds == row.microseconds
    }

    package func forEachTerm(_ body: (PackedRows.Raw) -> Void) throws(DecodingFailure) {
        try Self.forEach(of: terms, body)
    }

    static func forEach(of terms: PackedRows.Raw, _ body: (PackedRows.Raw) -> Void)
        throws(DecodingFailure)
    {
        var offset = 0
        var left = try PackedRows.varint(in: terms, at: &offset)
        while left > 0 {
            body(try PackedRows.field(in: terms, at: &offset))
            left -= 1
        }
        guard offset == terms.count else { throw .invalid(field: "terms", offset: offset) }
    }
}
