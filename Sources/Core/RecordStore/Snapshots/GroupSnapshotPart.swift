import Primitives

/// Rows of a group snapshot that follow each other, as they travel (docs/formats/group-snapshot.md).
package struct GroupSnapshotPart: Hashable, Sendable {
    package struct Row: Hashable, Sendable {
        package var key: Bytes
        package var value: Bytes

        package init(key: Bytes, value: Bytes) {
            self.key = key
            self.value = value
        }
    }

    static let formatVersion: UInt8 = 1

    /// Where the part begins, as it was asked for; empty for the first one.
    package var place: Bytes
    /// Where the next part begins: the key of its first row. Empty: this is the last one.
    package var next: Bytes
    /// Ascending, all from `place` on and below `next`.
    package var rows: [Row]

    package var isLast: Bool { next.isEmpty }

    package init(place: Bytes, next: Bytes, rows: [Row]) {
        self.place = place
        self.next = next
        self.rows = rows
    }

    package func encoded(of group: GroupID) -> Bytes {
        let bytes = rows.reduce(place.count + next.count + 32) {
            $0 + $1.key.count + $1.value.count + 10
        }
        var writer = ByteWriter(reserving: bytes)
        writer.write(Self.formatVersion)
        writer.write(group.rawValue)
        writer.writeLengthPrefixed(place)
        writer.writeLengthPrefixed(next)
        writer.writeVarint(UInt64(rows.count))
        for row in rows {
            writer.writeLengthPrefixed(row.key)
            writer.writeLengthPrefixed(row.value)
        }
        writer.write(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    /// - Parameter group: whose snapshot it must be of.
    package init(decoding raw: Bytes, of group: GroupID) throws(DecodingFailure) {
        guard raw.count > 4 else { throw .truncated(field: "checksum", offset: raw.count) }
        let end = raw.count - 4
        var tail = ByteReader(raw[end...])
        guard try tail.read(UInt32.self, "checksum") == CRC32C.checksum(raw[..<end]) else {
            throw .invalid(field: "checksum", offset: end)
        }
        var reader = ByteReader(raw[..<end])
        let version = try reader.read(UInt8.self, "version")
        guard version == Self.formatVersion else { throw .unsupportedVersion(UInt64(version)) }
        let at = reader.offset
        guard try reader.read(UInt32.self, "group") == group.rawValue else {
            throw .invalid(field: "group", offset: at)
        }
        place = Bytes(try reader.readLengthPrefixed("place"))
        next = Bytes(try reader.readLengthPrefixed("next"))
        let count = try reader.readCount("rows")
        rows = []
        // Each row takes two bytes at least: a wrong count reserves no more than came.
        rows.reserveCapacity(min(count, reader.remaining / 2))
        for _ in 0..<count {
            rows.append(
                Row(
                    key: Bytes(try reader.readLengthPrefixed("key")),
                    value: Bytes(try reader.readLengthPrefixed("value"))))
        }
        try reader.expectEnd()
    }
}
