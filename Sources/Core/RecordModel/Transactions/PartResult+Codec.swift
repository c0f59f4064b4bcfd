import Primitives

/// docs/formats/transactions.md, "Requests".
extension PartResult {
    func encode(into writer: inout ByteWriter) {
        switch self {
        case .batch(let outcome):
            writer.write(false)
            outcome.encode(into: &writer)
        case .txn(let result):
            writer.write(true)
            result.encode(into: &writer)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self =
            try reader.readBool("isTxn")
            ? .txn(TxnResult(decoding: &reader, depth: 0))
            : .batch(BatchAnswer.Outcome(decoding: &reader))
    }
}

extension TxnResult {
    fileprivate func encode(into writer: inout ByteWriter) {
        writer.write(succeeded)
        writer.writeList(results) { writer, result in
            switch result {
            case .range(let range):
                writer.write(UInt8(1))
                writer.writeList(range.records) { $1.encode(into: &$0) }
                writer.writeVarint(UInt64(range.count))
                writer.write(range.more)
            case .put(let previous):
                writer.write(UInt8(2))
                writer.writeIfPresent(previous) { $1.encode(into: &$0) }
            case .deleteRange(let deleted, let previous):
                writer.writeVarints(3, UInt64(deleted))
                writer.writeList(previous) { $1.encode(into: &$0) }
            case .txn(let nested):
                writer.write(UInt8(4))
                nested.encode(into: &writer)
            }
        }
    }

    fileprivate init(decoding reader: inout ByteReader, depth: Int) throws(DecodingFailure) {
        succeeded = try reader.readBool("succeeded")
        results = try reader.readList("results") { reader throws(DecodingFailure) in
            let at = reader.offset
            switch try reader.read(UInt8.self, "result") {
            case 1:
                return try .range(
                    RangeResult(
                        records: reader.readList("records", Record.init(decoding:)),
                        count: reader.readInt("count"), more: reader.readBool("more")))
            case 2:
                return .put(previous: try reader.readIfPresent("previous", Record.init(decoding:)))
            case 3:
                return try .deleteRange(
                    deleted: reader.readInt("deleted"),
                    previous: reader.readList("previous", Record.init(decoding:)))
            case 4 where depth < Operation.nestingDepthMax:
                return .txn(try TxnResult(decoding: &reader, depth: depth + 1))
            default: throw .invalid(field: "result", offset: at)
            }
        }
    }
}

extension Record {
    fileprivate func encode(into writer: inout ByteWriter) {
        VersionRow.encode(
            RecordVersion(
                key: key, modRevision: modRevision, subRevision: 0, timestamp: timestamp,
                kind: .put(self)), into: &writer)
    }

    fileprivate init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        guard case .put(let record) = try VersionRow.decode(from: &reader).kind else {
            throw .invalid(field: "record", offset: at)
        }
        self = record
    }
}

/// The refusals that a transaction's caller can act on keep their case. The others travel as text.
extension CommandRefusal {
    func encode(into writer: inout ByteWriter) {
        func text(_ tag: UInt8, _ text: String) {
            writer.write(tag)
            writer.writeLengthPrefixed(text.utf8)
        }
        switch self {
        case .locked(let id):
            writer.write(UInt8(1))
            id.encode(into: &writer)
        case .closed: writer.write(UInt8(2))
        case .noSpace: writer.write(UInt8(3))
        case .corrupt: writer.write(UInt8(4))
        case .duplicateKey: writer.write(UInt8(5))
        case .answerTooLarge(let limit): writer.writeVarints(6, UInt64(limit))
        case .changeTooLarge(let limit): writer.writeVarints(7, UInt64(limit))
        case .sessionNotFound(let id): writer.writeVarints(8, UInt64(bitPattern: id.rawValue))
        case .tokenForgotten(let sequence, let mark): writer.writeVarints(9, sequence, mark)
        case .tokenReused(let sequence): writer.writeVarints(10, sequence)
        case .sessionFull(let answers, let bytes):
            writer.writeVarints(11, UInt64(answers), UInt64(bytes))
        case .restoring(let id): text(12, id)
        case .indexRestoring(let seconds): writer.writeVarints(14, seconds)
        case .lookupTooCostly(let limit): writer.writeVarints(15, UInt64(limit))
        case .malformed(let reason): text(13, reason)
        default: text(13, "\(self)")
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        switch try reader.read(UInt8.self, "refusal") {
        case 1: self = .locked(by: try TransactionID(decoding: &reader))
        case 2: self = .closed
        case 3: self = .noSpace
        case 4: self = .corrupt
        case 5: self = .duplicateKey
        case 6: self = .answerTooLarge(limit: try reader.readInt("limit"))
        case 7: self = .changeTooLarge(limit: try reader.readInt("limit"))
        case 8:
            self = .sessionNotFound(LeaseID(Int64(bitPattern: try reader.readVarint("session"))))
        case 9:
            self = try .tokenForgotten(
                sequence: reader.readVarint("sequence"), answeredThrough: reader.readVarint("mark"))
        case 10: self = .tokenReused(sequence: try reader.readVarint("sequence"))
        case 11:
            self = try .sessionFull(
                answers: reader.readInt("answers"), bytes: reader.readInt("bytes"))
        case 12: self = .restoring(restoreID: try reader.readText("restoreID"))
        case 13: self = .malformed(try reader.readText("reason"))
        case 14: self = .indexRestoring(secondsLeft: try reader.readVarint("seconds"))
        case 15: self = .lookupTooCostly(limit: try reader.readInt("limit"))
        default: throw .invalid(field: "refusal", offset: at)
        }
    }
}
