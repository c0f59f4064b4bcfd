import Primitives
import RecordModel

/// Rows of `policy` and `holds` (docs/formats/record-tables.md): one row of `policy` for a keyspace whose
/// retention was ever set, one of `holds` for each hold.
enum StoredRetention {
    static let formatVersion: UInt8 = 1

    static func encode(_ retention: Retention, under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 16)
        writer.write(formatVersion)
        retention.encode(into: &writer)
        return writer.seal(under: row)
    }

    static func decode(_ raw: Bytes, under row: Bytes) throws(RecordStoreError) -> Retention {
        try SealedRow.decode(raw, version: formatVersion, under: row, table: "policy") {
            reader throws(DecodingFailure) in
            try Retention(decoding: &reader)
        }
    }

    static func encode(_ hold: RetentionHold, under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 32)
        writer.write(formatVersion)
        writer.writeVarint(UInt64(bitPattern: hold.revision.rawValue))
        writer.writeVarint(hold.expiry)
        return writer.seal(under: row)
    }

    static func decodeHold(
        _ raw: Bytes, under row: Bytes
    ) throws(RecordStoreError) -> RetentionHold {
        let (revision, expiry) = try SealedRow.decode(
            raw, version: formatVersion, under: row, table: "holds"
        ) {
            reader throws(DecodingFailure) in
            let revision = Revision(Int64(bitPattern: try reader.readVarint("revision")))
            return (revision, try reader.readVarint("expiry"))
        }
        return RetentionHold(
            name: Bytes(row[KeyLayout.prefixBytes...]), revision: revision, expiry: expiry)
    }
}

extension KeyLayout {
    var policy: Bytes { prefix(.policy, keyspace.rawValue) }
    var policyRange: RawRange { all(.policy, keyspace.rawValue) }
    var holdsRange: RawRange { all(.holds, keyspace.rawValue) }

    func hold(_ name: Bytes) -> Bytes {
        prefix(.holds, keyspace.rawValue, reserving: name.count) + name
    }
}
