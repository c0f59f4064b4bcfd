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
    private enum Tag {
        static let written: UInt8 = 0
        static let conflict: UInt8 = 1
        static let tooLarge: UInt8 = 2
    }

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
        writer.writeVarint(UInt64(bitPattern: answer.revision.rawValue))
        writer.writeVarint(answer.timestamp.microseconds)
        writer.writeVarint(UInt64(answer.timestamp.logical))
        switch answer.outcome {
        case .written(let receipts):
            writer.write(Tag.written)
            writer.writeVarint(UInt64(receipts.count))
            for receipt in receipts {
                writer.write(receipt.existed)
                writer.writeVarint(UInt64(bitPattern: receipt.createRevision.rawValue))
                writer.writeVarint(UInt64(bitPattern: receipt.version))
            }
        case .conflict(let conflict):
            writer.write(Tag.conflict)
            writer.writeVarint(UInt64(conflict.write))
            writer.writeVarint(UInt64(conflict.condition))
            writer.writeVarint(UInt64(bitPattern: conflict.modRevision.rawValue))
            writer.writeLengthPrefixed(conflict.holder)
        case .tooLarge(let limit):
            writer.write(Tag.tooLarge)
            writer.writeVarint(UInt64(limit))
        }
        return writer.seal(under: row)
    }

    init(decoding raw: Bytes, under row: Bytes) throws(RecordStoreError) {
        self = try decodeSessionRow(raw, row) { (reader) throws(DecodingFailure) in
            StoredAnswer(
                fingerprint: try reader.read(UInt64.self, "fingerprint"),
                answer: BatchAnswer(
                    revision: Revision(Int64(bitPattern: try reader.readVarint("revision"))),
                    timestamp: HybridTimestamp(
                        microseconds: try reader.readVarint("timestamp"),
                        logical: UInt32(truncatingIfNeeded: try reader.readVarint("logical"))),
                    outcome: try Self.outcome(&reader)))
        }
    }

    private static func outcome(
        _ reader: inout ByteReader
    ) throws(DecodingFailure) -> BatchAnswer.Outcome {
        let at = reader.offset
        switch try reader.read(UInt8.self, "outcome") {
        case Tag.written:
            let count = try reader.readCount("receipts")
            var receipts: [WriteReceipt] = []
            for _ in 0..<count {
                receipts.append(
                    WriteReceipt(
                        existed: try reader.readBool("existed"),
                        createRevision: Revision(
                            Int64(bitPattern: try reader.readVarint("createRevision"))),
                        version: Int64(bitPattern: try reader.readVarint("version"))))
            }
            return .written(receipts)
        case Tag.conflict:
            return .conflict(
                WriteConflict(
                    write: Int(truncatingIfNeeded: try reader.readVarint("write")),
                    condition: Int(truncatingIfNeeded: try reader.readVarint("condition")),
                    modRevision: Revision(
                        Int64(bitPattern: try reader.readVarint("modRevision"))),
                    holder: Bytes(try reader.readLengthPrefixed("holder"))))
        case Tag.tooLarge:
            return .tooLarge(limit: Int(truncatingIfNeeded: try reader.readVarint("limit")))
        default: throw .invalid(field: "outcome", offset: at)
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
