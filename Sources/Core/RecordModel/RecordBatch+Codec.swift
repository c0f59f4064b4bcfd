import Primitives

/// docs/formats/command.md, "Record batch".
extension RecordBatch {
    func encode(into writer: inout ByteWriter) {
        writer.writeVarint(UInt64(writes.count))
        for write in writes { write.encode(into: &writer) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        // The smallest write: an empty key, a deletion, no conditions.
        let count = try reader.readCount("writes", elementBytesMin: 3)
        var writes: [RecordWrite] = []
        for _ in 0..<count { writes.append(try RecordWrite(decoding: &reader)) }
        self.init(writes)
    }

    func encodeWithChecks(into writer: inout ByteWriter) {
        encode(into: &writer)
        writer.writeList(checks) { $1.encode(into: &$0) }
    }

    init(decodingWithChecks reader: inout ByteReader) throws(DecodingFailure) {
        try self.init(decoding: &reader)
        checks = try reader.readList("checks", RecordCheck.init(decoding:))
    }
}

extension RecordWrite {
    private enum Tag {
        static let put: UInt8 = 1
        static let delete: UInt8 = 2
        static let putWithChecksum: UInt8 = 3
        /// Added to a put's tag.
        static let guardsTerms: UInt8 = 4
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(key)
        switch change {
        case .put(let value, let contentType, let terms):
            let tag = checksum == nil ? Tag.put : Tag.putWithChecksum
            writer.write(guardsTerms ? tag | Tag.guardsTerms : tag)
            writer.writeLengthPrefixed(value)
            writer.writeLengthPrefixed(contentType)
            writer.writeTerms(terms)
            if let checksum { writer.write(checksum) }
        case .delete: writer.write(Tag.delete)
        }
        writer.writeVarint(UInt64(conditions.count))
        for condition in conditions { condition.encode(into: &writer) }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let key = Bytes(try reader.readLengthPrefixed("write.key"))
        let at = reader.offset
        let tag = try reader.read(UInt8.self, "write.change")
        let change: Change
        var checksum: UInt32?
        switch tag & ~Tag.guardsTerms {
        case Tag.put, Tag.putWithChecksum:
            let value = Bytes(try reader.readLengthPrefixed("write.value"))
            let contentType = Bytes(try reader.readLengthPrefixed("write.contentType"))
            change = .put(value: value, contentType: contentType, terms: try reader.readTerms())
            if tag & ~Tag.guardsTerms == Tag.putWithChecksum {
                checksum = try reader.read(UInt32.self, "write.checksum")
            }
        case Tag.delete where tag == Tag.delete: change = .delete
        default: throw .invalid(field: "write.change", offset: at)
        }
        // A tag and one byte at least.
        let count = try reader.readCount("conditions", elementBytesMin: 2)
        var conditions: [RecordCondition] = []
        for _ in 0..<count { conditions.append(try RecordCondition(decoding: &reader)) }
        self.init(key: key, change: change, conditions: conditions, checksum: checksum)
        guardsTerms = tag & Tag.guardsTerms != 0
    }
}

extension RecordCondition {
    private enum Tag {
        static let modRevision: UInt8 = 1
        static let version: UInt8 = 2
        static let termUnused: UInt8 = 3
        static let termHeldByThisOnly: UInt8 = 4
    }

    fileprivate func encode(into writer: inout ByteWriter) {
        switch self {
        case .modRevision(let revision):
            writer.write(Tag.modRevision)
            writer.writeZigzag(revision.rawValue)
        case .version(let version):
            writer.write(Tag.version)
            writer.writeZigzag(version)
        case .termUnused(let term):
            writer.write(Tag.termUnused)
            writer.writeTerm(term)
        case .termHeldByThisOnly(let term):
            writer.write(Tag.termHeldByThisOnly)
            writer.writeTerm(term)
        }
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        switch try reader.read(UInt8.self, "condition") {
        case Tag.modRevision: self = .modRevision(Revision(try reader.readZigzag("modRevision")))
        case Tag.version: self = .version(try reader.readZigzag("version"))
        case Tag.termUnused: self = .termUnused(try reader.readTerm())
        case Tag.termHeldByThisOnly: self = .termHeldByThisOnly(try reader.readTerm())
        default: throw .invalid(field: "condition", offset: at)
        }
    }
}

extension SessionToken {
    func encode(into writer: inout ByteWriter) {
        writer.write(UInt64(bitPattern: session.rawValue))
        writer.writeVarint(sequence)
        writer.writeVarint(answeredThrough)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            session: try reader.readLeaseID(), sequence: try reader.readVarint("sequence"),
            answeredThrough: try reader.readVarint("answeredThrough"))
    }
}
