import Primitives

/// Part of each version of a transaction that wrote to several groups. Their timestamp is the commit time.
package struct TransactionMark: Hashable, Sendable {
    /// With the timestamp, it identifies the transaction.
    package var nonce: UInt64
    /// The versions that the transaction wrote in all groups.
    package var versions: Int
    /// Microseconds from the commit until this group applied the version.
    package var delay: UInt64

    package init(nonce: UInt64, versions: Int, delay: UInt64) {
        (self.nonce, self.versions, self.delay) = (nonce, versions, delay)
    }

    func encode(into writer: inout ByteWriter) {
        writer.write(nonce)
        writer.writeVarint(UInt64(versions))
        writer.writeVarint(delay)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            nonce: try reader.read(UInt64.self, "transaction"),
            versions: try reader.readInt("transaction.versions"),
            delay: try reader.readTime("transaction.delay"))
    }
}

extension RecordVersion {
    /// When its group applied it. Unlike `timestamp`, this never falls as revisions rise, from a shard's last merge on.
    package var appliedAt: HybridTimestamp {
        guard let transaction else { return timestamp }
        return HybridTimestamp(microseconds: timestamp.microseconds &+ transaction.delay)
    }
}
