import Primitives

/// The derived index of a base that serves before its restore has sent all of it
/// (docs/formats/ingestion.md, "Serving early").
package struct RestoredIndex: Hashable, Sendable {
    /// The leader builds the index itself once it has received no part for so long.
    package static let silenceMax: Duration = .seconds(30)
    /// A larger estimate is stored as this.
    package static let secondsMax: UInt64 = 30 * 86_400

    /// Rows of the index, which `spinectl` sends through the log.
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

    /// As in "it will take about 3 minutes".
    package static func spoken(secondsLeft seconds: UInt64) -> String {
        if seconds < 2 { return "a moment" }
        if seconds < 120 { return "about \(seconds) seconds" }
        return seconds < 7_200 ? "about \(seconds / 60) minutes" : "about \(seconds / 3_600) hours"
    }

    /// The estimate is rough, so a client asks again within a minute.
    package static func retrySeconds(secondsLeft seconds: UInt64) -> Int {
        Int(max(1, min(seconds, 60)))
    }

    /// Whether a record is indexed before its base opens. Every read of a patient looks for the Patients that were merged
    /// into it, so this is true of each Patient that may have a `link`, even under an escaped name.
    package static func isNeededEarly(key: Bytes, value: Bytes) -> Bool {
        guard key.starts(with: "Patient/".utf8) else { return false }
        return value.withUnsafeBytes { text in
            var window: UInt64 = 0
            for byte in text {
                window = window << 8 | UInt64(byte)
                // "link" in quotes, or \u006 and any digit: its letters are 69 to 6E.
                if window << 16 == 0x226C_696E_6B22_0000 || window << 24 == 0x5C75_3030_3600_0000 {
                    return true
                }
            }
            return false
        }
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
