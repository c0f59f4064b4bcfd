import Primitives
import RecordModel

/// The value of a session's row in `sessions`: how far its client has come, and what is kept for it
/// (docs/formats/record-tables.md).
struct StoredSession: Hashable, Sendable {
    static let formatVersion: UInt8 = 1

    /// The highest low-water mark that its client gave.
    var answeredThrough: UInt64 = 0
    var answerCount: UInt64 = 0
    var answerBytes: UInt64 = 0

    func encode(under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 24)
        writer.write(Self.formatVersion)
        writer.writeVarint(answeredThrough)
        writer.writeVarint(answerCount)
        writer.writeVarint(answerBytes)
        return writer.seal(under: row)
    }

    init() {}

    init(decoding raw: Bytes, under row: Bytes) throws(RecordStoreError) {
        self = try decodeSessionRow(raw, row) { (reader) throws(DecodingFailure) in
            var session = StoredSession()
            session.answeredThrough = try reader.readVarint("answeredThrough")
            session.answerCount = try reader.readVarint("answerCount")
            session.answerBytes = try reader.readVarint("answerBytes")
            return session
        }
    }
}

/// The value of the table's first row.
enum StoredSessionCount {
    static func encode(_ count: UInt64, under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 16)
        writer.write(StoredSession.formatVersion)
        writer.writeVarint(count)
        return writer.seal(under: row)
    }

    static func decode(_ raw: Bytes, under row: Bytes) throws(RecordStoreError) -> UInt64 {
        try decodeSessionRow(raw, row) { (reader) throws(DecodingFailure) in
            try reader.readVarint("sessionCount")
        }
    }
}

/// What a token gave, and which batch it was used for.
struct StoredAnswer: Hashable, Sendable {
    /// `RecordBatch.fingerprint`.
    var fingerprint: UInt64
    var answer: BatchAnswer

    init(fingerprint: UInt64, answer: BatchAnswer) {
        self.fingerprint = fingerprint
        self.answer = answer
    }

    func encode(under row: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 48)
        writer.write(StoredSession.formatVersion)
        writer.write(fingerprint)
        answer.encode(into: &writer)
        return writer.seal(under: row)
    }

    init(decoding raw: Bytes, under row: Bytes) throws(RecordStoreError) {
        self = try decodeSessionRow(raw, row) { (reader) throws(DecodingFailure) in
            StoredAnswer(
                fingerprint: try reader.read(UInt64.self, "fingerprint"),
                answer: try BatchAnswer(decoding: &reader))
        }
    }
}

/// Every value in `sessions`: format version, fields, checksum.
private func decodeSessionRow<Value>(
    _ raw: Bytes, _ row: Bytes,
    _ fields: (inout ByteReader) throws(DecodingFailure) -> Value
) throws(RecordStoreError) -> Value {
    try SealedRow.decode(
        raw, version: StoredSession.formatVersion, under: row, table: "sessions", fields)
}
