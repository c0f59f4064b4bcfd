import Primitives

/// The encoding of a command in a log entry (docs/formats/command.md).
extension Command {
    /// The format that `encode` writes, and the newest that can be read.
    package static let formatVersion: UInt8 = 1

    package func encode() -> Bytes {
        var contentBytes = actor?.utf8.count ?? 0
        if case .operation(let operation) = body { contentBytes += operation.contentBytes }
        var writer = ByteWriter(reserving: 64 + contentBytes)
        writer.write(Self.formatVersion)
        writer.write(id.node.rawValue)
        writer.writeVarint(id.incarnation)
        writer.writeVarint(id.sequence)
        if body.needsLevelSix { writer.write(BodyTag.levelSix) }
        if let actor {
            writer.write(BodyTag.actor)
            writer.writeLengthPrefixed(actor.utf8)
        }
        switch body {
        case .operation(let operation):
            writer.write(BodyTag.operation)
            operation.encode(into: &writer)
        case .compact(let revision):
            writer.write(BodyTag.compact)
            writer.writeZigzag(revision.rawValue)
        case .restoreBegin(let restoreID, let revision, let compactRevision, let historyFloor):
            writer.write(
                historyFloor == nil ? BodyTag.restoreBegin : BodyTag.restoreBeginWithFloor)
            writer.writeLengthPrefixed(restoreID.utf8)
            writer.writeZigzag(revision.rawValue)
            writer.writeZigzag(compactRevision.rawValue)
            if let historyFloor { writer.writeZigzag(historyFloor.rawValue) }
        case .restoreRows(let restoreID, let sequence, let rows):
            writer.write(BodyTag.restoreRows)
            writer.writeLengthPrefixed(restoreID.utf8)
            writer.writeVarint(sequence)
            writer.writeLengthPrefixed(rows)
        case .restoreFinish(let restoreID, let rowCount, let digest):
            writer.write(BodyTag.restoreFinish)
            writer.writeLengthPrefixed(restoreID.utf8)
            writer.writeVarint(rowCount)
            writer.writeRaw(digest.bytes)
        case .restoreActivate(let restoreID):
            writer.write(BodyTag.restoreActivate)
            writer.writeLengthPrefixed(restoreID.utf8)
        case .lease(let command):
            writer.write(BodyTag.lease)
            command.encode(into: &writer)
        case .write(let batch, let token) where !batch.checks.isEmpty:
            writer.write(BodyTag.checkedWrite)
            batch.encodeWithChecks(into: &writer)
            writer.writeIfPresent(token) { $1.encode(into: &$0) }
        case .transaction(let command):
            writer.write(BodyTag.transaction)
            command.encode(into: &writer)
        case .write(let batch, let token):
            writer.write(token == nil ? BodyTag.write : BodyTag.sessionWrite)
            token?.encode(into: &writer)
            batch.encode(into: &writer)
        case .alarms(let alarms):
            writer.write(BodyTag.alarms)
            writer.writeZigzag(alarms.revision.rawValue)
            writer.write(alarms.active.rawValue)
        case .retention(let command):
            writer.write(BodyTag.retention)
            command.encode(into: &writer)
        case .restore(let command):
            writer.write(BodyTag.restore)
            command.encode(into: &writer)
        case .derived(let command):
            writer.write(BodyTag.derived)
            command.encode(into: &writer)
        case .expunge(let key):
            writer.write(BodyTag.expunge)
            writer.writeLengthPrefixed(key)
        case .transfer(let command):
            writer.write(BodyTag.transfer)
            command.encode(into: &writer)
        }
        return writer.bytes
    }

    /// The semantics level for the log entry of an encoded command. A release that does not support the
    /// level stops at the entry. The values are part of the log's format (docs/formats/command.md).
    package static func semantics(ofEncoded bytes: Bytes) -> SemanticsLevel {
        // The body's tag follows the version, the node and two varints.
        var at = 9
        for _ in 0..<2 {
            while at < bytes.count, bytes[at] >= 0x80 { at += 1 }
            at += 1
        }
        guard at < bytes.count else { return .first }
        if bytes[at] == BodyTag.levelSix { return ClusterLevel.six.semantics }
        var body = at
        if bytes[at] == BodyTag.actor, at + 1 < bytes.count {
            // The name's length is below 256, so it equals the first byte of its varint.
            body += (bytes[at + 1] < 0x80 ? 2 : 3) + Int(bytes[at + 1])
        }
        if body + 1 < bytes.count, bytes[body] == BodyTag.transaction,
            bytes[body + 1] >= TransactionCommand.lockTag
        {
            return SemanticsLevel(5)
        }
        if body < bytes.count,
            bytes[body] == BodyTag.transaction || bytes[body] == BodyTag.checkedWrite
        {
            return SemanticsLevel(4)
        }
        if body + 1 < bytes.count {
            switch (bytes[body], bytes[body + 1]) {
            case (BodyTag.restore, RestoreCommand.Tag.stage...RestoreCommand.Tag.adopt):
                return SemanticsLevel(4)
            case (BodyTag.retention, RetentionCommand.Tag.openSnapshot),
                (BodyTag.retention, RetentionCommand.Tag.closeSnapshot),
                (BodyTag.restore, RestoreCommand.Tag.indexRows),
                (BodyTag.derived, DerivedCommand.Tag.pack),
                (BodyTag.derived, DerivedCommand.Tag.verify):
                return SemanticsLevel(5)
            default: break
            }
        }
        switch bytes[at] {
        case BodyTag.restore where bytes.dropFirst(at + 1).first == RestoreCommand.Tag.index:
            return SemanticsLevel(3)
        case BodyTag.restore, BodyTag.derived, BodyTag.expunge, BodyTag.actor, BodyTag.transfer:
            return SemanticsLevel(2)
        default: return .first
        }
    }

    package init(decoding bytes: Bytes) throws(DecodingFailure) {
        try self.init(decoding: bytes[...])
    }

    /// Strict: unknown tags and flags, trailing bytes and transactions nested deeper than
    /// `Operation.nestingDepthMax` are refused.
    package init(decoding bytes: ArraySlice<UInt8>) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        let version = try reader.read(UInt8.self, "version")
        guard version == Self.formatVersion else { throw .unsupportedVersion(UInt64(version)) }
        id = ProposalID(
            node: NodeID(try reader.read(UInt64.self, "id.node")),
            incarnation: try reader.readVarint("id.incarnation"),
            sequence: try reader.readVarint("id.sequence"))
        var at = reader.offset
        var tag = try reader.read(UInt8.self, "body")
        let isLevelSix = tag == BodyTag.levelSix
        if isLevelSix { tag = try reader.read(UInt8.self, "body") }
        if tag == BodyTag.actor {
            actor = try reader.readActor()
            at = reader.offset
            tag = try reader.read(UInt8.self, "body")
        }
        switch tag {
        case BodyTag.operation:
            body = .operation(try Operation(decoding: &reader, depth: 0))
        case BodyTag.compact:
            body = .compact(through: Revision(try reader.readZigzag("revision")))
        case BodyTag.restoreBegin, BodyTag.restoreBeginWithFloor:
            body = .restoreBegin(
                restoreID: try reader.readText("restoreID"),
                revision: Revision(try reader.readZigzag("revision")),
                compactRevision: Revision(try reader.readZigzag("compactRevision")),
                historyFloor: tag == BodyTag.restoreBegin
                    ? nil : Revision(try reader.readZigzag("historyFloor")))
        case BodyTag.restoreRows:
            body = .restoreRows(
                restoreID: try reader.readText("restoreID"),
                sequence: try reader.readVarint("sequence"),
                rows: Bytes(try reader.readLengthPrefixed("rows")))
        case BodyTag.restoreFinish:
            let restoreID = try reader.readText("restoreID")
            let rowCount = try reader.readVarint("rowCount")
            let digestOffset = reader.offset
            let raw = Bytes(try reader.readRaw(count: 16, "digest"))
            guard let digest = LogicalDigest(bytes: raw) else {
                throw .invalid(field: "digest", offset: digestOffset)
            }
            body = .restoreFinish(restoreID: restoreID, rowCount: rowCount, digest: digest)
        case BodyTag.restoreActivate:
            body = .restoreActivate(restoreID: try reader.readText("restoreID"))
        case BodyTag.lease: body = .lease(try LeaseCommand(decoding: &reader))
        case BodyTag.write: body = .write(try RecordBatch(decoding: &reader), nil)
        case BodyTag.sessionWrite:
            let token = try SessionToken(decoding: &reader)
            body = .write(try RecordBatch(decoding: &reader), token)
        case BodyTag.alarms:
            let revision = Revision(try reader.readZigzag("revision"))
            let setOffset = reader.offset
            let active = AlarmSet(rawValue: try reader.read(UInt8.self, "alarms"))
            guard active.isSubset(of: .all) else {
                throw .invalid(field: "alarms", offset: setOffset)
            }
            body = .alarms(ShardAlarms(revision: revision, active: active))
        case BodyTag.retention:
            body = .retention(try RetentionCommand(decoding: &reader))
        case BodyTag.restore: body = .restore(try RestoreCommand(decoding: &reader))
        case BodyTag.derived: body = .derived(try DerivedCommand(decoding: &reader))
        case BodyTag.expunge: body = .expunge(key: Bytes(try reader.readLengthPrefixed("key")))
        case BodyTag.transfer: body = .transfer(try TransferCommand(decoding: &reader))
        case BodyTag.transaction:
            body = .transaction(try TransactionCommand(decoding: &reader))
        case BodyTag.checkedWrite:
            let batch = try RecordBatch(decodingWithChecks: &reader)
            guard !batch.checks.isEmpty else { throw .invalid(field: "checks", offset: at) }
            body = .write(batch, try reader.readIfPresent("token", SessionToken.init(decoding:)))
        default:
            throw .invalid(field: "body", offset: at)
        }
        guard isLevelSix == body.needsLevelSix else {
            throw .invalid(field: "level", offset: at)
        }
        try reader.expectEnd()
    }

    private enum BodyTag {
        static let operation: UInt8 = 1
        static let compact: UInt8 = 2
        static let restoreBegin: UInt8 = 3
        static let restoreRows: UInt8 = 4
        static let restoreFinish: UInt8 = 5
        static let restoreActivate: UInt8 = 6
        static let lease: UInt8 = 8
        static let write: UInt8 = 9
        static let sessionWrite: UInt8 = 10
        static let alarms: UInt8 = 11
        static let retention: UInt8 = 12
        static let restoreBeginWithFloor: UInt8 = 13
        static let restore: UInt8 = 14
        static let derived: UInt8 = 15
        static let expunge: UInt8 = 16
        /// Not a body: the actor's name follows, and then the body's tag.
        static let actor: UInt8 = 17
        static let transfer: UInt8 = 18
        static let transaction: UInt8 = 19
        static let checkedWrite: UInt8 = 20
        /// Not a body: it precedes a command that `needsLevelSix`.
        static let levelSix: UInt8 = 21
    }
}

extension ByteWriter {
    /// A signed integer as a varint whose length grows with the distance from zero: 0, -1, 1, -2
    /// are 0, 1, 2, 3.
    mutating func writeZigzag(_ value: Int64) {
        writeVarint(UInt64(bitPattern: (value << 1) ^ (value >> 63)))
    }
}

extension ByteReader {
    mutating func readZigzag(_ field: StaticStringName) throws(DecodingFailure) -> Int64 {
        let raw = try readVarint(field)
        return Int64(bitPattern: raw >> 1) ^ -Int64(bitPattern: raw & 1)
    }

    mutating func readText(_ field: StaticStringName) throws(DecodingFailure) -> String {
        let at = offset
        let raw: ArraySlice<UInt8> = try readLengthPrefixed(field)
        // The validating initializer is not specialized.
        if raw.allSatisfy({ $0 < 0x80 }) { return String(decoding: raw, as: UTF8.self) }
        guard let text = String(validating: raw, as: UTF8.self) else {
            throw .invalid(field: field, offset: at)
        }
        return text
    }

    mutating func readActor() throws(DecodingFailure) -> String {
        let at = offset
        let actor = try readText("actor")
        guard 1...RecordLimits.actorBytesMax ~= actor.utf8.count else {
            throw .invalid(field: "actor", offset: at)
        }
        return actor
    }
}
