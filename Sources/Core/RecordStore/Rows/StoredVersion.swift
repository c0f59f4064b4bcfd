import Primitives
import RecordModel

/// The value of a row of `current` and `history`: one version of one record. Moving a superseded
/// version from one table to the other copies these bytes as they are.
///
/// The checksum covers the record's key as well, so that a value under another key is found out.
enum StoredVersion {
    private static let formatVersion: UInt8 = 1
    /// Of a record with its writer's checksum: a program that knows none says that it does not read the row, and
    /// not that it is damaged.
    private static let formatVersionWithChecksum: UInt8 = 2
    /// Likewise of a version with an actor, and of an expunge marker.
    private static let formatVersionWithActor: UInt8 = 3
    /// Likewise of a version with a `TransactionMark`.
    private static let formatVersionWithTransaction: UInt8 = 4
    private static let checksumBytes = 4

    static func encode(_ version: RecordVersion) -> Bytes {
        var formatVersion = Self.formatVersion
        var valueBytes = 0
        if case .put(let record) = version.kind {
            valueBytes = record.value.count + record.contentType.count
            for term in record.terms { valueBytes += term.name.count + term.value.count + 2 }
            if record.checksum != nil { formatVersion = formatVersionWithChecksum }
        }
        if version.actor != nil || version.isExpunge { formatVersion = formatVersionWithActor }
        var writer = ByteWriter(reserving: valueBytes + (version.actor?.utf8.count ?? 0) + 64)
        writer.write(version.transaction == nil ? formatVersion : formatVersionWithTransaction)
        version.encodeFields(into: &writer)
        var crc = CRC32C()
        crc.update(version.key)
        crc.update(writer.bytes)
        writer.write(crc.value)
        return writer.bytes
    }

    /// The same bytes, from fields that `RecordVersion.encodeFields` wrote.
    static func encode(key: Bytes, fields: ArraySlice<UInt8>) -> Bytes {
        var writer = ByteWriter(reserving: fields.count + 1 + checksumBytes)
        var format = formatVersion
        if RecordVersion.holdsChecksum(fields: fields) { format = formatVersionWithChecksum }
        if RecordVersion.holdsActor(fields: fields) || RecordVersion.isExpunge(fields: fields) {
            format = formatVersionWithActor
        }
        if RecordVersion.holdsTransaction(fields: fields) { format = formatVersionWithTransaction }
        writer.write(format)
        writer.writeRaw(fields)
        return writer.seal(under: key)
    }

    static func decode(
        _ raw: Bytes, key: Bytes, in table: Table
    ) throws(RecordStoreError) -> RecordVersion {
        var reader = ByteReader(try fields(of: raw, key: key, in: table))
        do {
            let version = try RecordVersion(key: key, decodingFields: &reader)
            try reader.expectEnd()
            return version
        } catch {
            throw .corruptRow(table: "\(table)", error)
        }
    }

    /// The fields as `RecordVersion.encodeFields` wrote them, after the checksum has been compared.
    static func fields(
        of raw: Bytes, key: Bytes, in table: Table
    ) throws(RecordStoreError) -> ArraySlice<UInt8> {
        guard raw.count > checksumBytes, let version = raw.first else {
            throw .corruptRow(table: "\(table)", .truncated(field: "checksum", offset: raw.count))
        }
        let end = raw.count - checksumBytes
        var crc = CRC32C()
        crc.update(key)
        crc.update(raw[..<end])
        let stored = raw.withUnsafeBytes {
            UInt32(littleEndian: $0.loadUnaligned(fromByteOffset: end, as: UInt32.self))
        }
        guard stored == crc.value else {
            throw .corruptRow(table: "\(table)", .invalid(field: "checksum", offset: end))
        }
        guard version >= formatVersion, version <= formatVersionWithTransaction else {
            throw .corruptRow(table: "\(table)", .unsupportedVersion(UInt64(version)))
        }
        return raw[1..<end]
    }

    /// The revision, from fields that are known to be sound.
    static func position(
        ofFields fields: ArraySlice<UInt8>, in table: Table
    ) throws(RecordStoreError) -> (revision: Revision, subRevision: UInt32) {
        var reader = ByteReader(fields)
        do {
            _ = try reader.read(UInt8.self, "kind")
            let revision = Int64(truncatingIfNeeded: try reader.readVarint("modRevision"))
            let subRevision = UInt32(truncatingIfNeeded: try reader.readVarint("subRevision"))
            return (Revision(revision), subRevision)
        } catch {
            throw .corruptRow(table: "\(table)", error)
        }
    }
}

/// The value of a row of `index`. What a query needs is in the key; a put that keeps a term does
/// not write its row again.
enum StoredIndexEntry {
    static let formatVersion: UInt8 = 1
    static let value: Bytes = [formatVersion]
}
