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
        do throws(DecodingFailure) {
            var reader = try begin(raw, row)
            let retention = try Retention(decoding: &reader)
            try reader.expectEnd()
            return retention
        } catch {
            throw .corruptRow(table: "policy", error)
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
        do throws(DecodingFailure) {
            var reader = try begin(raw, row)
            let revision = Revision(Int64(bitPattern: try reader.readVarint("revision")))
            let expiry = try reader.readVarint("expiry")
            try reader.expectEnd()
            return RetentionHold(
                name: Bytes(row[KeyLayout.prefixBytes...]), revision: revision, expiry: expiry)
        } catch {
            throw .corruptRow(table: "holds", error)
        }
    }

    private static func begin(_ raw: Bytes, _ row: Bytes) throws(DecodingFailure) -> ByteReader {
        var reader = try ByteReader(sealed: raw, under: row)
        let version = try reader.read(UInt8.self, "version")
        guard version == formatVersion else { throw .unsupportedVersion(UInt64(version)) }
        return reader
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
