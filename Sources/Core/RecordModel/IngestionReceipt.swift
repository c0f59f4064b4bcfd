import Primitives

/// What a replica has ingested for a restore. The log carries it in place of the rows (docs/formats/ingestion.md).
package struct IngestionReceipt: Hashable, Sendable {
    /// The entry that began the staging.
    package var attempt: LogIndex
    /// Of the engine rows, in all tables.
    package var checksum: UInt64 = 0
    /// Of the versions, as a recovery point states them.
    package var rowCount: UInt64 = 0
    package var digest = LogicalDigest()
    package var newest = HybridTimestamp.zero

    package init(attempt: LogIndex) { self.attempt = attempt }

    package var encoded: Bytes {
        var writer = ByteWriter(reserving: 52)
        for field in [attempt.rawValue, checksum, rowCount, digest.high, digest.low] {
            writer.write(field)
        }
        writer.write(newest.microseconds)
        writer.write(newest.logical)
        return writer.bytes
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        attempt = LogIndex(try reader.read(UInt64.self, "attempt"))
        checksum = try reader.read(UInt64.self, "checksum")
        rowCount = try reader.read(UInt64.self, "rowCount")
        digest.high = try reader.read(UInt64.self, "digest")
        digest.low = try reader.read(UInt64.self, "digest")
        newest = HybridTimestamp(
            microseconds: try reader.read(UInt64.self, "newest"),
            logical: try reader.read(UInt32.self, "newest"))
    }
}

extension RestoreProgress {
    /// An ingestion sets `nextSequence` to this plus the index of its last step. A client that sends rows through the
    /// log cannot resume from there, and so begins again.
    package static let ingestionSequence: UInt64 = 1 << 62

    private var ingestionStep: LogIndex? {
        nextSequence > Self.ingestionSequence
            ? LogIndex(nextSequence - Self.ingestionSequence) : nil
    }

    /// The entry since which replicas take rows outside the log; nil if they take none.
    package var stagingAttempt: LogIndex? { phase == .loading ? ingestionStep : nil }

    /// The entry that a replica can apply only if it has ingested the rows.
    package var adoptedAt: LogIndex? { phase == .loading ? nil : ingestionStep }
}
