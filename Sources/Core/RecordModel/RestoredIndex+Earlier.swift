import Primitives

/// The derived index of a base that release 0.5.0 has opened before its restore had sent all of it
/// (docs/formats/ingestion.md, "Earlier restores").
package struct RestoredIndex: Hashable, Sendable {
    /// A larger estimate is stored as this.
    package static let secondsMax: UInt64 = 30 * 86_400

    /// Rows of the index, which came through the log.
    package struct Part: Hashable, Sendable {
        /// From 0.
        package var sequence: UInt64
        /// The `checksum` of the part before; for the first, the index's generation.
        package var follows: UInt64
        /// Engine rows in ascending order, as in a part of an ingestion.
        package var rows: Bytes
        package var isLast: Bool
        package var secondsLeft: UInt64

        package init(
            sequence: UInt64, follows: UInt64, rows: Bytes, isLast: Bool, secondsLeft: UInt64
        ) {
            (self.sequence, self.follows, self.rows, self.isLast) = (
                sequence, follows, rows, isLast
            )
            self.secondsLeft = min(secondsLeft, RestoredIndex.secondsMax)
        }

        /// It takes no sequence number, and only says that the sender is alive.
        package var isHeartbeat: Bool { rows.isEmpty && !isLast }

        /// Of all parts through this one, so that a second run cannot continue with other rows.
        package var checksum: UInt64 {
            follows &* 0x9E37_79B9_7F4A_7C15 &+ UInt64(CRC32C.checksum(rows))
        }
    }

    /// The restored versions are those up to this revision.
    package var revision: Revision
    /// The live records at that revision.
    package var records: UInt64
    /// The pending records that the leader has indexed meanwhile.
    package var earlyRecords: UInt64 = 0
    package var nextSequence: UInt64 = 0
    /// What the next part `follows`.
    package var checksum: UInt64
    /// A sum of hashes: the entries' terms so far, less the blocks' postings.
    package var postingsLeft: UInt64 = 0
    /// The timestamp of the last part, or of the start of the leader's pass.
    package var microseconds: UInt64 = 0
    /// An estimate.
    package var secondsLeft: UInt64
    /// The restore has stopped, and the leader's pass completes the index.
    package var isAbandoned = false

    package init(revision: Revision, records: UInt64, generation: UInt64, secondsLeft: UInt64) {
        (self.revision, self.records, checksum) = (revision, records, generation)
        self.secondsLeft = min(secondsLeft, Self.secondsMax)
    }

    /// Extrapolates the leader's pass.
    package mutating func estimate(visited: UInt64, at now: UInt64) {
        guard visited > 0, now > microseconds else { return }
        let left = UInt128(records - min(visited, records)) * UInt128(now - microseconds)
        secondsLeft = UInt64(min(left / UInt128(visited) / 1_000_000, UInt128(Self.secondsMax)))
    }
}

extension RestoredIndex {
    package func encode(into writer: inout ByteWriter) {
        writer.writeZigzag(revision.rawValue)
        for field in [
            records, earlyRecords, nextSequence, checksum, postingsLeft, microseconds, secondsLeft,
        ] {
            writer.writeVarint(field)
        }
        writer.write(isAbandoned)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        revision = Revision(try reader.readZigzag("restoring.revision"))
        records = try reader.readVarint("restoring.records")
        earlyRecords = try reader.readVarint("restoring.earlyRecords")
        nextSequence = try reader.readVarint("restoring.nextSequence")
        checksum = try reader.readVarint("restoring.checksum")
        postingsLeft = try reader.readVarint("restoring.postingsLeft")
        microseconds = try reader.readVarint("restoring.microseconds")
        secondsLeft = try reader.readVarint("restoring.secondsLeft")
        isAbandoned = try reader.readBool("restoring.isAbandoned")
    }
}

extension RestoredIndex.Part {
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(sequence)
        writer.write(follows)
        writer.writeLengthPrefixed(rows)
        writer.write(isLast)
        writer.writeVarint(secondsLeft)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            sequence: try reader.readVarint("sequence"),
            follows: try reader.read(UInt64.self, "follows"),
            rows: Bytes(try reader.readLengthPrefixed("rows")),
            isLast: try reader.readBool("isLast"),
            secondsLeft: try reader.readVarint("secondsLeft"))
    }
}
