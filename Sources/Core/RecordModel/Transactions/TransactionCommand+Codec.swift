import Primitives

/// docs/formats/transactions.md, "Commands".
extension TransactionCommand {
    /// The first step that has semantics level 5.
    static let lockTag: UInt8 = 9

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .prepare(let id, let part, let decider, let patience, let after):
            writer.write(UInt8(1))
            id.encode(into: &writer)
            part.encode(into: &writer)
            writer.writeVarints(UInt64(decider), UInt64(patience), after)
        case .decide(let id, let part, let votes, let session):
            writer.write(UInt8(2))
            id.encode(into: &writer)
            part.encode(into: &writer)
            writer.writeList(votes.groups) { $0.writeVarint(UInt64($1)) }
            writer.writeVarints(
                votes.times.lowerBound, votes.times.upperBound, UInt64(votes.versions))
            writer.writeIfPresent(session) { $1.encode(into: &$0) }
        case .finish(let id, let commit):
            writer.write(UInt8(3))
            id.encode(into: &writer)
            commit.encode(into: &writer)
        case .abort(let id, let time):
            writer.write(UInt8(4))
            id.encode(into: &writer)
            writer.writeVarint(time)
        case .resolve(let id, let time):
            writer.write(UInt8(5))
            id.encode(into: &writer)
            writer.writeVarint(time)
        case .forget(let ids):
            writer.write(UInt8(6))
            writer.writeList(ids) { $1.encode(into: &$0) }
        case .reject(let session, let outcome):
            writer.write(UInt8(7))
            session.encode(into: &writer)
            writer.writeIfPresent(outcome) { $1.encode(into: &$0) }
        case .unlock(let id):
            writer.write(UInt8(10))
            id.encode(into: &writer)
        case .dismiss(let id):
            writer.write(UInt8(11))
            id.encode(into: &writer)
        case .close(let time):
            writer.write(UInt8(8))
            writer.writeVarint(time)
        case .lock(let id, let footprint, let group, let patience):
            writer.write(Self.lockTag)
            id.encode(into: &writer)
            footprint.encode(into: &writer)
            writer.writeVarints(UInt64(group), UInt64(patience))
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        switch try reader.read(UInt8.self, "transaction") {
        case 1:
            self = try .prepare(
                TransactionID(decoding: &reader), TransactionPart(decoding: &reader),
                decider: reader.readVarint32("decider"),
                patience: reader.readInt("patience"), after: reader.readTime("after"))
        case 2:
            let (id, part) = try (
                TransactionID(decoding: &reader), TransactionPart(decoding: &reader)
            )
            let (groups, first, last) = try (
                reader.readGroups(), reader.readTime("first"), reader.readTime("last")
            )
            guard first <= last else { throw .invalid(field: "votes", offset: at) }
            self = try .decide(
                id, part,
                Votes(groups: groups, times: first...last, versions: reader.readInt("versions")),
                reader.readIfPresent("session", Session.init(decoding:)))
        case 3:
            self = try .finish(
                TransactionID(decoding: &reader), TransactionCommit(decoding: &reader))
        case 4:
            self = try .abort(
                TransactionID(decoding: &reader), preparedThrough: reader.readTime("time"))
        case 5:
            self = try .resolve(
                TransactionID(decoding: &reader), preparedAt: reader.readTime("time"))
        case 6: self = .forget(try reader.readList("ids", TransactionID.init(decoding:)))
        case 7:
            self = try .reject(
                Session(decoding: &reader),
                reader.readIfPresent("outcome", BatchAnswer.Outcome.init(decoding:)))
        case 8: self = .close(through: try reader.readTime("time"))
        case Self.lockTag:
            self = try .lock(
                TransactionID(decoding: &reader), Footprint(decoding: &reader),
                group: reader.readVarint32("group"), patience: reader.readInt("patience"))
        case 10: self = .unlock(try TransactionID(decoding: &reader))
        case 11: self = .dismiss(try TransactionID(decoding: &reader))
        default: throw .invalid(field: "transaction", offset: at)
        }
    }
}

extension TransactionCommand.Session {
    fileprivate func encode(into writer: inout ByteWriter) {
        token.encode(into: &writer)
        writer.write(fingerprint)
        writer.writeList(receipts) { writer, receipt in
            writer.writeIfPresent(receipt) { $1.encode(into: &$0, withRevision: true) }
        }
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        token = try SessionToken(decoding: &reader)
        fingerprint = try reader.read(UInt64.self, "fingerprint")
        receipts = try reader.readList("receipts") { reader throws(DecodingFailure) in
            try reader.readBool("hasReceipt")
                ? WriteReceipt(decoding: &reader, withRevision: true) : nil
        }
    }
}

extension TransactionPart {
    fileprivate func encode(into writer: inout ByteWriter) {
        switch self {
        case .batch(let batch):
            writer.write(UInt8(1))
            batch.encodeWithChecks(into: &writer)
        case .txn(let txn):
            writer.write(UInt8(2))
            Operation.txn(txn).encode(into: &writer)
        case .indexed(let txn, let generation, let terms, let guards):
            writer.write(UInt8(3))
            DerivedCommand.txn(txn, generation: generation, terms: terms, guards: guards).encode(
                into: &writer)
        }
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        let tag = try reader.read(UInt8.self, "part")
        if tag == 1 {
            self = .batch(try RecordBatch(decodingWithChecks: &reader))
        } else if tag == 2, case .txn(let txn) = try Operation(decoding: &reader, depth: 0) {
            self = .txn(txn)
        } else if tag == 3,
            case .txn(let txn, let generation, let terms, let guards) = try DerivedCommand(
                decoding: &reader)
        {
            self = .indexed(txn, generation: generation, terms: terms, guards: guards)
        } else {
            throw .invalid(field: "part", offset: at)
        }
    }
}

extension TransactionID {
    /// Big-endian, so that rows are in the order of IDs.
    package func encode(into writer: inout ByteWriter) {
        writer.writeBigEndian(start)
        writer.writeBigEndian(nonce)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        start = try reader.read(UInt64.self, "start").byteSwapped
        nonce = try reader.read(UInt64.self, "nonce").byteSwapped
    }
}

extension TransactionCommit {
    func encode(into writer: inout ByteWriter) { writer.writeVarints(time, UInt64(versions)) }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(time: try reader.readTime("time"), versions: try reader.readInt("versions"))
    }
}

extension ByteWriter {
    package mutating func writeVarints(_ values: UInt64...) {
        for value in values { writeVarint(value) }
    }

    /// A Boolean, then the value if there is one.
    mutating func writeIfPresent<Value>(_ value: Value?, _ write: (inout ByteWriter, Value) -> Void)
    {
        self.write(value != nil)
        if let value { write(&self, value) }
    }
}

extension ByteReader {
    mutating func readIfPresent<Value>(
        _ field: StaticStringName, _ read: (inout ByteReader) throws(DecodingFailure) -> Value
    ) throws(DecodingFailure) -> Value? {
        try readBool(field) ? read(&self) : nil
    }

    /// Below 2^60, so that sums of times cannot overflow.
    package mutating func readTime(_ field: StaticStringName) throws(DecodingFailure) -> UInt64 {
        let at = offset
        let time = try readVarint(field)
        guard time < 1 << 60 else { throw .invalid(field: field, offset: at) }
        return time
    }

    /// Below 2^60.
    package mutating func readInt(_ field: StaticStringName) throws(DecodingFailure) -> Int {
        Int(try readTime(field))
    }

    mutating func readBytes(_ field: StaticStringName) throws(DecodingFailure) -> Bytes {
        Bytes(try readLengthPrefixed(field))
    }

    mutating func readKeys() throws(DecodingFailure) -> [Bytes] {
        try readList("keys") { reader throws(DecodingFailure) in try reader.readBytes("key") }
    }

    mutating func readGroups() throws(DecodingFailure) -> [UInt32] {
        try readList("groups") { reader throws(DecodingFailure) in try reader.readVarint32("group")
        }
    }
}
