import Primitives

/// docs/formats/derived-index.md, "Commands".
extension DerivedCommand {
    enum Tag {
        static let txn: UInt8 = 1
        static let begin: UInt8 = 2
        static let step: UInt8 = 3
        static let pack: UInt8 = 4
        static let verify: UInt8 = 5
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .txn(let txn, let generation, let terms, let guards):
            writer.write(Tag.txn)
            Operation.txn(txn).encode(into: &writer)
            writer.write(generation)
            writer.writeList(terms) { $1.encode(into: &$0) }
            writer.writeList(guards) { $1.encode(into: &$0) }
        case .begin(let generation, let definition, let pass):
            writer.write(Tag.begin)
            writer.write(generation)
            writer.writeLengthPrefixed(definition)
            writer.writeVarint(pass)
        case .step(let pass, let entries, let advance):
            writer.write(Tag.step)
            writer.writeVarint(pass)
            writer.writeList(entries) { $1.encode(into: &$0) }
            writer.writeOptional(advance?.from)
            if let advance { writer.writeOptional(advance.to) }
        case .pack(let epoch, let rows):
            writer.write(Tag.pack)
            writer.writeVarint(epoch)
            writer.writeVarint(UInt64(rows))
        case .verify(let pass, let repairs, let advance):
            writer.write(Tag.verify)
            writer.writeVarint(pass)
            writer.writeList(repairs) { $1.encode(into: &$0) }
            writer.writeLengthPrefixed(advance.from)
            writer.writeOptional(advance.to)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        switch try reader.read(UInt8.self, "derived") {
        case Tag.txn:
            guard case .txn(let txn) = try Operation(decoding: &reader, depth: 0) else {
                throw .invalid(field: "derived.txn", offset: at + 1)
            }
            self = .txn(
                txn, generation: try reader.read(UInt64.self, "generation"),
                terms: try reader.readList("terms", DerivedTerms.init(decoding:)),
                guards: try reader.readList("guards", DerivedGuard.init(decoding:)))
        case Tag.begin:
            self = .begin(
                generation: try reader.read(UInt64.self, "generation"),
                definition: Bytes(try reader.readLengthPrefixed("definition")),
                replacing: try reader.readVarint("pass"))
        case Tag.step:
            let pass = try reader.readVarint("pass")
            let entries = try reader.readList("entries", Entry.init(decoding:))
            var advance: Advance?
            if let from = try reader.readOptional("from") {
                advance = Advance(from: from, to: try reader.readOptional("to"))
            }
            self = .step(pass: pass, entries: entries, advance: advance)
        case Tag.pack:
            let (epoch, rows) = (try reader.readVarint("epoch"), try reader.readVarint("rows"))
            guard rows <= Self.packedRowsMax else { throw .invalid(field: "rows", offset: at) }
            self = .pack(epoch: epoch, rows: Int(rows))
        case Tag.verify:
            self = .verify(
                pass: try reader.readVarint("pass"),
                repairs: try reader.readList("repairs", Entry.init(decoding:)),
                advance: Advance(
                    from: Bytes(try reader.readLengthPrefixed("from")),
                    to: try reader.readOptional("to")))
        default: throw .invalid(field: "derived", offset: at)
        }
    }
}

extension DerivedCommand.Entry {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.writeZigzag(revision.rawValue)
        terms.encode(into: &writer)
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            revision: Revision(try reader.readZigzag("revision")),
            terms: try DerivedTerms(decoding: &reader))
    }
}

extension DerivedTerms {
    func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(key)
        writer.write(terms != nil)
        if let terms { writer.writeList(terms) { $0.writeLengthPrefixed($1) } }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(key: Bytes(try reader.readLengthPrefixed("key")), terms: nil)
        guard try reader.readBool("hasTerms") else { return }
        terms = try reader.readList("terms") { reader throws(DecodingFailure) in
            Bytes(try reader.readLengthPrefixed("term"))
        }
    }
}

extension DerivedGuard {
    func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(keyPrefix)
        writer.writeZigzag(isUnion ? ~since.rawValue : since.rawValue)
        writer.writeList(clauses) { writer, ranges in
            writer.writeList(ranges) { writer, range in
                writer.writeLengthPrefixed(range.lower)
                writer.writeLengthPrefixed(range.upper)
            }
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        keyPrefix = Bytes(try reader.readLengthPrefixed("keyPrefix"))
        let number: Int64 = try reader.readZigzag("since")
        (since, isUnion) = (Revision(max(number, ~number)), number < 0)
        clauses = try reader.readList("clauses") { reader throws(DecodingFailure) in
            try reader.readList("ranges") { reader throws(DecodingFailure) in
                TermRange(
                    lower: Bytes(try reader.readLengthPrefixed("lower")),
                    upper: Bytes(try reader.readLengthPrefixed("upper")))
            }
        }
    }
}

extension ByteWriter {
    /// A varint count, then each element.
    package mutating func writeList<Element>(
        _ elements: [Element], _ write: (inout ByteWriter, Element) -> Void
    ) {
        writeVarint(UInt64(elements.count))
        for element in elements { write(&self, element) }
    }

    /// A Boolean, then the bytes with their length if there are any.
    package mutating func writeOptional(_ bytes: Bytes?) {
        write(bytes != nil)
        if let bytes { writeLengthPrefixed(bytes) }
    }
}

extension ByteReader {
    @inlinable
    package mutating func readList<Element>(
        _ field: StaticStringName, _ read: (inout ByteReader) throws(DecodingFailure) -> Element
    ) throws(DecodingFailure) -> [Element] {
        var elements: [Element] = []
        let count: Int = try readCount(field)
        // The count is not yet known to be true.
        if count > 0 { elements.reserveCapacity(Swift.min(count, 64)) }
        for _ in 0..<count { elements.append(try read(&self)) }
        return elements
    }

    package mutating func readOptional(_ field: StaticStringName) throws(DecodingFailure) -> Bytes?
    {
        try readBool(field) ? Bytes(try readLengthPrefixed(field)) : nil
    }
}
