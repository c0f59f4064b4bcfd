import Primitives
import RecordModel

/// The value of a row of `leases` (docs/formats/record-tables.md).
enum StoredLease {
    static let formatVersion: UInt8 = 1

    /// - Parameter row: the key of the row, which the checksum covers as well.
    static func encode(_ lease: Lease, under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 32)
        writer.write(formatVersion)
        writer.writeVarint(UInt64(bitPattern: lease.seconds))
        writer.writeVarint(lease.generation.rawValue)
        writer.writeVarint(UInt64(bitPattern: lease.remainingSeconds))
        return writer.seal(under: row)
    }

    static func decode(
        _ raw: Bytes, id: LeaseID, under row: Bytes
    ) throws(RecordStoreError) -> Lease {
        try SealedRow.decode(raw, version: formatVersion, under: row, table: "leases") {
            reader throws(DecodingFailure) in
            let seconds = Int64(bitPattern: try reader.readVarint("seconds"))
            let generation = LogIndex(try reader.readVarint("generation"))
            let remaining = Int64(bitPattern: try reader.readVarint("remainingSeconds"))
            guard 1...Lease.secondsMax ~= seconds, 0...seconds ~= remaining else {
                throw .invalid(field: "seconds", offset: 1)
            }
            return Lease(
                id: id, seconds: seconds, generation: generation, remainingSeconds: remaining)
        }
    }
}

/// The value of a row of `lease_keys`: what it says is in its key.
enum StoredLeaseKey {
    static let value: Bytes = [1]
}
