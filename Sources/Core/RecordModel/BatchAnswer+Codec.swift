import Primitives

/// docs/formats/record-tables.md, "sessions".
extension BatchAnswer {
    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(bitPattern: revision.rawValue))
        writer.writeVarint(timestamp.microseconds)
        writer.writeVarint(UInt64(timestamp.logical))
        outcome.encode(into: &writer)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            revision: Revision(Int64(bitPattern: try reader.readVarint("revision"))),
            timestamp: HybridTimestamp(
                microseconds: try reader.readVarint("timestamp"),
                logical: try reader.readVarint32("logical")),
            outcome: try Outcome(decoding: &reader))
    }
}

extension BatchAnswer.Outcome {
    private enum Tag {
        static let written: UInt8 = 0
        static let conflict: UInt8 = 1
        static let tooLarge: UInt8 = 2
        static let writtenAcrossShards: UInt8 = 3
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .written(let receipts):
            let hasRevisions = receipts.contains { $0.modRevision != nil }
            writer.write(hasRevisions ? Tag.writtenAcrossShards : Tag.written)
            writer.writeList(receipts) { $1.encode(into: &$0, withRevision: hasRevisions) }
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
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        let tag = try reader.read(UInt8.self, "outcome")
        switch tag {
        case Tag.written, Tag.writtenAcrossShards:
            self = .written(
                try reader.readList("receipts") { reader throws(DecodingFailure) in
                    try WriteReceipt(decoding: &reader, withRevision: tag != Tag.written)
                })
        case Tag.conflict:
            self = .conflict(
                WriteConflict(
                    write: try reader.readInt("write"), condition: try reader.readInt("condition"),
                    modRevision: Revision(Int64(bitPattern: try reader.readVarint("modRevision"))),
                    holder: try reader.readBytes("holder")))
        case Tag.tooLarge: self = .tooLarge(limit: try reader.readInt("limit"))
        default: throw .invalid(field: "outcome", offset: at)
        }
    }
}

extension WriteReceipt {
    func encode(into writer: inout ByteWriter, withRevision: Bool) {
        writer.write(existed)
        writer.writeVarint(UInt64(bitPattern: createRevision.rawValue))
        writer.writeVarint(UInt64(bitPattern: version))
        if withRevision { writer.writeIfPresent(modRevision) { $0.writeRevision($1) } }
    }

    init(decoding reader: inout ByteReader, withRevision: Bool) throws(DecodingFailure) {
        self.init(
            existed: try reader.readBool("existed"),
            createRevision: Revision(Int64(bitPattern: try reader.readVarint("createRevision"))),
            version: Int64(bitPattern: try reader.readVarint("version")))
        if withRevision, try reader.readBool("hasRevision") {
            modRevision = try reader.readBoundedRevision("modRevision")
        }
    }
}
