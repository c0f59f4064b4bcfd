import Primitives

// Values that end in a checksum: CRC-32C of the row's key in the engine and of all bytes before it, so
// that rot is found, and a value that stands under another key, too (docs/formats/record-tables.md).

extension ByteWriter {
    /// Ends what was written with its checksum.
    ///
    /// - Parameter row: the key of the row.
    /// - Returns: all of it.
    mutating func seal(under row: Bytes) -> Bytes {
        // A step of its own: a write copies all bytes that are still lent to somebody.
        let checksum = Self.checksum(of: bytes[...], under: row)
        write(checksum)
        return bytes
    }

    fileprivate static func checksum(of value: ArraySlice<UInt8>, under row: Bytes) -> UInt32 {
        var crc = CRC32C()
        crc.update(row)
        crc.update(value)
        return crc.value
    }
}

extension ByteReader {
    private static let checksumBytes = 4

    /// Reads what `ByteWriter.seal(under:)` had been given, once the checksum has been compared.
    init(sealed raw: Bytes, under row: Bytes) throws(DecodingFailure) {
        guard raw.count > Self.checksumBytes else {
            throw .truncated(field: "checksum", offset: raw.count)
        }
        let end = raw.count - Self.checksumBytes
        var tail = ByteReader(raw[end...])
        guard
            try tail.read(UInt32.self, "checksum")
                == ByteWriter.checksum(of: raw[..<end], under: row)
        else { throw .invalid(field: "checksum", offset: end) }
        self.init(raw[..<end])
    }
}

/// The frame of most sealed values: a format version, the fields and the checksum.
enum SealedRow {
    /// - Throws: `.corruptRow` of `table` for a wrong checksum, another version, invalid fields or trailing bytes.
    static func decode<Value>(
        _ raw: Bytes, version: UInt8, under row: Bytes, table: String,
        _ fields: (inout ByteReader) throws(DecodingFailure) -> Value
    ) throws(RecordStoreError) -> Value {
        do throws(DecodingFailure) {
            var reader = try ByteReader(sealed: raw, under: row)
            let found = try reader.read(UInt8.self, "version")
            guard found == version else { throw .unsupportedVersion(UInt64(found)) }
            let value = try fields(&reader)
            try reader.expectEnd()
            return value
        } catch {
            throw .corruptRow(table: table, error)
        }
    }
}
