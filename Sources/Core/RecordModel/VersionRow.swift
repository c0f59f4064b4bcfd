import Primitives

/// The encoding of one version of one key, as recovery points and restores carry it
/// (docs/formats/version-row.md). It has no format version of its own: the stream that holds rows
/// states it. Each row opens with its length, so rows are concatenated as they are.
///
/// The encoding is canonical: one version has one encoding, and `LogicalDigest.add(row:)` takes
/// exactly the bytes that `encode` wrote for a row, length included.
package enum VersionRow {
    package static func encode(_ version: RecordVersion, into writer: inout ByteWriter) {
        var fields = ByteWriter(reserving: 64)
        version.encodeFields(into: &fields)
        encode(key: version.key, fields: fields.bytes[...], into: &writer)
    }

    package static func encode(_ version: RecordVersion) -> Bytes {
        var writer = ByteWriter(reserving: 96)
        encode(version, into: &writer)
        return writer.bytes
    }

    /// A row from fields that `RecordVersion.encodeFields` wrote earlier, without decoding them.
    package static func encode(
        key: Bytes, fields: ArraySlice<UInt8>, into writer: inout ByteWriter
    ) {
        writer.writeVarint(
            UInt64(varintLength(UInt64(key.count)) + key.count + fields.count))
        writer.writeLengthPrefixed(key)
        writer.writeRaw(fields)
    }

    /// Bytes of the encoded row, its length included.
    package static func size(key: Bytes, fieldBytes: Int) -> Int {
        let content = varintLength(UInt64(key.count)) + key.count + fieldBytes
        return varintLength(UInt64(content)) + content
    }

    /// Takes the next row from the reader.
    package static func decode(
        from reader: inout ByteReader
    ) throws(DecodingFailure) -> RecordVersion {
        var body = ByteReader(try reader.readLengthPrefixed("row"))
        let key = Bytes(try body.readLengthPrefixed("key"))
        let version = try RecordVersion(key: key, decodingFields: &body)
        try body.expectEnd()
        return version
    }

    /// All rows of a concatenation.
    package static func decodeAll(_ rows: Bytes) throws(DecodingFailure) -> [RecordVersion] {
        var reader = ByteReader(rows)
        var versions: [RecordVersion] = []
        while reader.remaining > 0 { versions.append(try decode(from: &reader)) }
        return versions
    }

    private static func varintLength(_ value: UInt64) -> Int {
        max(1, (64 - value.leadingZeroBitCount + 6) / 7)
    }
}

extension RecordVersion {
    private static let deletionTag: UInt8 = 1
    /// Bits of a put's tag, which is 0 without them.
    private static let hasContentType: UInt8 = 2
    private static let hasChecksum: UInt8 = 4
    /// A bit of a put's or a deletion's tag.
    private static let hasActor: UInt8 = 8
    /// A bit of a deletion's tag.
    private static let expunges: UInt8 = 16
    /// A bit of a put's or a deletion's tag.
    private static let hasTransaction: UInt8 = 32

    /// Whether fields that `encodeFields` wrote hold a `TransactionMark`.
    package static func holdsTransaction(fields: ArraySlice<UInt8>) -> Bool {
        (fields.first ?? 0) & hasTransaction != 0
    }

    /// Whether fields that `encodeFields` wrote are those of a deletion.
    package static func isDeletion(fields: some Collection<UInt8>) -> Bool {
        (fields.first ?? 0) & deletionTag != 0
    }

    /// Whether fields that `encodeFields` wrote are those of an expunge marker.
    package static func isExpunge(fields: ArraySlice<UInt8>) -> Bool {
        (fields.first ?? 0) & expunges != 0
    }

    /// Whether fields that `encodeFields` wrote hold an actor.
    package static func holdsActor(fields: ArraySlice<UInt8>) -> Bool {
        (fields.first ?? 0) & hasActor != 0
    }

    /// Whether fields that `encodeFields` wrote hold a record checksum.
    package static func holdsChecksum(fields: ArraySlice<UInt8>) -> Bool {
        (fields.first ?? 0) & hasChecksum != 0
    }

    /// Everything but the key: what a version row and a stored value have in common.
    package func encodeFields(into writer: inout ByteWriter) {
        var tag: UInt8 = actor == nil ? 0 : Self.hasActor
        switch kind {
        case .put(let record):
            if !record.contentType.isEmpty { tag |= Self.hasContentType }
            if record.checksum != nil { tag |= Self.hasChecksum }
        case .deletion: tag |= Self.deletionTag | (isExpunge ? Self.expunges : 0)
        }
        writer.write(transaction == nil ? tag : tag | Self.hasTransaction)
        writer.writeVarint(UInt64(bitPattern: modRevision.rawValue))
        writer.writeVarint(UInt64(subRevision))
        writer.writeVarint(timestamp.microseconds)
        writer.writeVarint(UInt64(timestamp.logical))
        if let actor { writer.writeLengthPrefixed(actor.utf8) }
        transaction?.encode(into: &writer)
        guard case .put(let record) = kind else { return }
        precondition(
            record.key == key && record.modRevision == modRevision
                && record.timestamp == timestamp,
            "version \(modRevision) holds a record of revision \(record.modRevision)")
        writer.writeVarint(UInt64(bitPattern: record.createRevision.rawValue))
        writer.writeVarint(UInt64(bitPattern: record.version))
        writer.writeVarint(UInt64(bitPattern: record.lease))
        writer.writeTerms(record.terms)
        if !record.contentType.isEmpty { writer.writeLengthPrefixed(record.contentType) }
        if let checksum = record.checksum { writer.write(checksum) }
        writer.writeLengthPrefixed(record.value)
    }

    /// Reads what `encodeFields` wrote. Refuses terms that are not in order.
    package init(key: Bytes, decodingFields reader: inout ByteReader) throws(DecodingFailure) {
        try self.init(key: key, decodingFields: &reader) { reader throws(DecodingFailure) in
            try reader.readTerms()
        }
    }

    /// The same, for many rows in turn.
    ///
    /// - Parameter terms: those of the previous row. Their memory is used again unless its version is still in use.
    package init(
        key: Bytes, decodingFields reader: inout ByteReader, reusing terms: inout [IndexTerm]
    ) throws(DecodingFailure) {
        try self.init(key: key, decodingFields: &reader) { reader throws(DecodingFailure) in
            try reader.readTerms(into: &terms)
            return terms
        }
    }

    @inline(__always)
    private init(
        key: Bytes, decodingFields reader: inout ByteReader,
        readTerms: (inout ByteReader) throws(DecodingFailure) -> [IndexTerm]
    ) throws(DecodingFailure) {
        let tagOffset = reader.offset
        let tag = try reader.read(UInt8.self, "kind")
        let isDeletion = tag & Self.deletionTag != 0
        let allowed =
            isDeletion ? Self.deletionTag | Self.expunges : Self.hasContentType | Self.hasChecksum
        guard tag & ~(allowed | Self.hasActor | Self.hasTransaction) == 0 else {
            throw .invalid(field: "kind", offset: tagOffset)
        }
        let modRevision = Revision(try reader.readPositive("modRevision"))
        let subRevision = try reader.readVarint32("subRevision")
        let timestamp = HybridTimestamp(
            microseconds: try reader.readVarint("timestamp"),
            logical: try reader.readVarint32("timestamp.logical"))
        var actor: String?
        if tag & Self.hasActor != 0 { actor = try reader.readActor() }
        let transaction =
            try tag & Self.hasTransaction == 0 ? nil : TransactionMark(decoding: &reader)
        var kind = Kind.deletion
        if !isDeletion {
            let createRevision = Revision(try reader.readPositive("createRevision"))
            let version = try reader.readPositive("version")
            let lease = Int64(bitPattern: try reader.readVarint("lease"))
            let termsOffset = reader.offset
            let terms = try readTerms(&reader)
            guard terms.isStrictlyAscending else {
                throw .invalid(field: "terms", offset: termsOffset)
            }
            var contentType: Bytes = []
            if tag & Self.hasContentType != 0 {
                let at = reader.offset
                contentType = Bytes(try reader.readLengthPrefixed("contentType"))
                if contentType.isEmpty { throw .invalid(field: "contentType", offset: at) }
            }
            var checksum: UInt32?
            if tag & Self.hasChecksum != 0 { checksum = try reader.read(UInt32.self, "checksum") }
            kind = .put(
                Record(
                    key: key, value: Bytes(try reader.readLengthPrefixed("value")),
                    createRevision: createRevision, modRevision: modRevision, version: version,
                    lease: lease, timestamp: timestamp, terms: terms, contentType: contentType,
                    checksum: checksum))
        }
        self.init(
            key: key, modRevision: modRevision, subRevision: subRevision, timestamp: timestamp,
            kind: kind, actor: actor, isExpunge: tag & Self.expunges != 0, transaction: transaction)
    }
}

extension ByteWriter {
    mutating func writeTerms(_ terms: [IndexTerm]) {
        writeVarint(UInt64(terms.count))
        for term in terms { writeTerm(term) }
    }

    mutating func writeTerm(_ term: IndexTerm) {
        writeLengthPrefixed(term.name)
        writeLengthPrefixed(term.value)
    }
}

extension ByteReader {
    mutating func readTerms() throws(DecodingFailure) -> [IndexTerm] {
        // A term takes two bytes at least.
        let count = try readCount("terms", elementBytesMin: 2)
        guard count > 0 else { return [] }
        var terms: [IndexTerm] = []
        terms.reserveCapacity(count)
        for _ in 0..<count { terms.append(try readTerm()) }
        return terms
    }

    fileprivate mutating func readTerms(into terms: inout [IndexTerm]) throws(DecodingFailure) {
        let count = try readCount("terms", elementBytesMin: 2)
        var (ahead, taken, offset) = (self, 0, 0)
        // Terms whose lengths take one byte each. `readTerm` takes the rest, and finds any fault.
        try ahead.readRaw(count: remaining, "terms").withUnsafeBufferPointer { rest in
            func field(at start: Int) -> Range<Int>? {
                guard start < rest.count, rest[start] < 0x80, start + Int(rest[start]) < rest.count
                else { return nil }
                return (start + 1)..<(start + 1 + Int(rest[start]))
            }
            func overwrite(_ bytes: inout Bytes, with range: Range<Int>) {
                let new = UnsafeBufferPointer(rebasing: rest[range])
                bytes.replaceSubrange(bytes.indices, with: new)
            }
            while taken < min(count, terms.count), let name = field(at: offset),
                let value = field(at: name.upperBound)
            {
                overwrite(&terms[taken].name, with: name)
                overwrite(&terms[taken].value, with: value)
                (taken, offset) = (taken + 1, value.upperBound)
            }
        }
        _ = try readRaw(count: offset, "terms")
        terms.removeLast(terms.count - taken)
        while terms.count < count { terms.append(try readTerm()) }
    }

    mutating func readTerm() throws(DecodingFailure) -> IndexTerm {
        let name = Bytes(try readLengthPrefixed("term.name"))
        return IndexTerm(name: name, value: Bytes(try readLengthPrefixed("term.value")))
    }

    /// A count of elements that the rest of the bytes can hold: a hostile count allocates nothing.
    mutating func readCount(
        _ field: StaticStringName, elementBytesMin: Int
    ) throws(DecodingFailure) -> Int {
        let at = offset
        let count = try readCount(field)
        guard count <= remaining / elementBytesMin else {
            throw .truncated(field: field, offset: at)
        }
        return count
    }

    mutating func readVarint32(_ field: StaticStringName) throws(DecodingFailure) -> UInt32 {
        let at = offset
        guard let value = UInt32(exactly: try readVarint(field)) else {
            throw .invalid(field: field, offset: at)
        }
        return value
    }

    /// A varint from 1 to `Int64.max`.
    mutating func readPositive(_ field: StaticStringName) throws(DecodingFailure) -> Int64 {
        let at = offset
        guard let value = Int64(exactly: try readVarint(field)), value > 0 else {
            throw .invalid(field: field, offset: at)
        }
        return value
    }
}
