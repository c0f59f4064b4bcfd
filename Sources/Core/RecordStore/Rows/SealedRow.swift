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
