import Primitives
import RecordModel

/// The value of a row of `leases` (docs/formats/record-tables.md).
enum StoredLease {
    static let formatVersion: UInt8 = 1

    /// Where the deletion of the keys of a lease that `isEnding` goes on.
    struct Progress {
        /// The keys below it have gone. A scan from the start would pass over all their tombstones.
        var nextKey: Bytes = []
        /// The author of the deletions; empty for none.
        var actor: Bytes = []
    }

    /// - Parameter row: the key of the row, which the checksum covers as well.
    static func encode(_ lease: Lease, _ progress: Progress = Progress(), under row: Bytes) -> Bytes
    {
        var writer = ByteWriter(reserving: 32)
        writer.write(formatVersion)
        writer.writeVarint(UInt64(bitPattern: lease.seconds))
        writer.writeVarint(lease.generation.rawValue)
        writer.writeVarint(UInt64(bitPattern: lease.remainingSeconds))
        if lease.isEnding {
            writer.writeLengthPrefixed(progress.nextKey)
            writer.writeLengthPrefixed(progress.actor)
        }
        return writer.seal(under: row)
    }

    static func decode(
        _ raw: Bytes, id: LeaseID, under row: Bytes
    ) throws(RecordStoreError) -> (lease: Lease, progress: Progress) {
        try SealedRow.decode(raw, version: formatVersion, under: row, table: "leases") {
            reader throws(DecodingFailure) in
            let seconds = Int64(bitPattern: try reader.readVarint("seconds"))
            let generation = LogIndex(try reader.readVarint("generation"))
            let remaining = Int64(bitPattern: try reader.readVarint("remainingSeconds"))
            guard 0...Lease.secondsMax ~= seconds, 0...seconds ~= remaining else {
                throw .invalid(field: "seconds", offset: 1)
            }
            let lease = Lease(
                id: id, seconds: seconds, generation: generation, remainingSeconds: remaining)
            guard lease.isEnding else { return (lease, Progress()) }
            let nextKey = Bytes(try reader.readLengthPrefixed("nextKey"))
            let actor = Bytes(try reader.readLengthPrefixed("actor"))
            return (lease, Progress(nextKey: nextKey, actor: actor))
        }
    }
}

/// The value of a row of `lease_keys`: what it says is in its key.
enum StoredLeaseKey {
    static let value: Bytes = [1]
}
