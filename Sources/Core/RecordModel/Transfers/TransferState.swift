import Primitives

/// A keyspace's part in a transfer, which moves its records to another group: a mirror, a split or a merge
/// (docs/formats/transfer.md).
package struct TransferState: Hashable, Sendable {
    package enum Phase: UInt8, Sendable {
        case serving
        /// A target with an incomplete copy. It rejects reads and writes.
        case loading
        /// A target with a consistent copy that may be behind.
        case following
        /// A source that has stopped taking writes.
        case fenced
        /// A target that this transfer will never open.
        case abandoned
    }

    package static let idBytesMax = 40

    /// Counts the commands that were applied. A command for another number does nothing.
    package var sequence: UInt64 = 0
    package var phase = Phase.serving
    /// The transfer in progress, or the last one.
    package var id = ""
    /// Of a target: how far it has come, in the coordinator's encoding.
    package var cursor: Bytes = []

    /// Whether it is a target that was abandoned during its first copy, and is empty.
    package var isDiscarded: Bool { phase == .abandoned && cursor.isEmpty }

    package init() {}

    package func encode(into writer: inout ByteWriter) {
        writer.writeVarint(sequence)
        writer.write(phase.rawValue)
        writer.writeLengthPrefixed(id.utf8)
        writer.writeLengthPrefixed(cursor)
    }

    package init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        sequence = try reader.readVarint("sequence")
        let at = reader.offset
        guard let phase = Phase(rawValue: try reader.read(UInt8.self, "phase")) else {
            throw .invalid(field: "phase", offset: at)
        }
        self.phase = phase
        id = try reader.readText("id")
        cursor = Bytes(try reader.readLengthPrefixed("cursor"))
    }

    /// Whether the command is applied in this phase. Only a transfer, or a transaction that was prepared before, changes
    /// the records of a keyspace that is closed.
    package func admits(_ body: Command.Body) -> Bool {
        #if PlantedBugs
            if PlantedBug.active == .fenceLetsWritesThrough, phase == .fenced { return true }
        #endif
        guard phase != .serving else { return true }
        switch body {
        case .transfer, .alarms, .retention(.hold), .retention(.release), .restore(.demote),
            .derived(.begin), .derived(.step), .derived(.pack):
            return true
        case .transaction(let command): return command.settles
        default: return false
        }
    }
}

/// A session with its stored responses, as it moves to another group.
package struct SessionCopy: Hashable, Sendable {
    package var id: LeaseID
    package var answeredThrough: UInt64
    /// By sequence: the value of its row without the checksum.
    package var responses: [UInt64: Bytes] = [:]

    package init(id: LeaseID, answeredThrough: UInt64) {
        self.id = id
        self.answeredThrough = answeredThrough
    }
}

/// Everything of a keyspace but its records.
package struct TransferExtras: Hashable, Sendable {
    package var metadata = KeyspaceMetadata()
    /// Each has a lease in `metadata`.
    package var sessions: [SessionCopy] = []
    /// `TransactionStatus.closedThrough`. It is 0 unless the group has applied a transaction command.
    package var closedThrough: UInt64 = 0

    package init() {}

    package var encoded: Bytes {
        var writer = ByteWriter()
        writer.writeLengthPrefixed(metadata.encoded)
        writer.writeVarint(UInt64(sessions.count))
        for session in sessions {
            writer.write(session.id.rawValue)
            writer.writeVarint(session.answeredThrough)
            writer.writeVarint(UInt64(session.responses.count))
            for (sequence, response) in session.responses.sorted(by: { $0.key < $1.key }) {
                writer.writeVarint(sequence)
                writer.writeLengthPrefixed(response)
            }
        }
        if closedThrough > 0 { writer.writeVarint(closedThrough) }
        return writer.bytes
    }

    package init(decoding bytes: ArraySlice<UInt8>) throws(DecodingFailure) {
        var reader = ByteReader(bytes)
        metadata = try KeyspaceMetadata(decoding: try reader.readLengthPrefixed("metadata"))
        var unused = Set(metadata.leases.map(\.id))
        for _ in 0..<(try reader.readCount("sessions", elementBytesMin: 10)) {
            let at = reader.offset
            var session = SessionCopy(
                id: LeaseID(try reader.read(Int64.self, "session")),
                answeredThrough: try reader.readVarint("answeredThrough"))
            for _ in 0..<(try reader.readCount("responses", elementBytesMin: 2)) {
                let sequence = try reader.readVarint("sequence")
                session.responses[sequence] = Bytes(try reader.readLengthPrefixed("response"))
            }
            guard unused.remove(session.id) != nil,
                session.responses.keys.allSatisfy({ $0 > session.answeredThrough })
            else { throw .invalid(field: "session", offset: at) }
            sessions.append(session)
        }
        if reader.remaining > 0 {
            closedThrough = try reader.readTime("closedThrough")
            guard closedThrough > 0 else {
                throw .invalid(field: "closedThrough", offset: reader.offset)
            }
        }
        try reader.expectEnd()
    }
}
