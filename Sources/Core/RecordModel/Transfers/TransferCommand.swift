import Primitives

/// One step of a transfer, applied only if the keyspace's `TransferState.sequence` is still `sequence`. It may
/// therefore be proposed twice, late, or by two coordinators.
package struct TransferCommand: Hashable, Sendable {
    package enum Step: Hashable, Sendable {
        /// An empty or discarded keyspace becomes `loading`, and a fenced or abandoned one `following`.
        case begin(cursor: Bytes)
        /// Stores versions as they are. With a point, the copy is consistent at its revision, and `following`.
        case copy(rows: Bytes, cursor: Bytes, RestoreCommand.Point?)
        /// The target serves. Without extras, it keeps its own.
        case open(TransferExtras?)
        /// A `loading` target is emptied and serves; a `following` one stays closed.
        case abandon
        /// A `loading` target is emptied and stays closed, so that the source's clients cannot write to it. It needs
        /// `ClusterLevel.six`.
        case discard
        case fence
        /// Undoes `fence`, or opens a discarded target.
        case release
    }

    package var id: String
    package var sequence: UInt64
    package var step: Step

    package init(id: String, sequence: UInt64, _ step: Step) {
        self.id = id
        self.sequence = sequence
        self.step = step
    }

    /// For logs.
    package var name: String {
        switch step {
        case .begin: "begin"
        case .copy: "copy"
        case .open: "open"
        case .abandon: "abandon"
        case .discard: "discard"
        case .fence: "fence"
        case .release: "release"
        }
    }

    package static func isID(_ id: String) -> Bool {
        1...TransferState.idBytesMax ~= id.utf8.count && id.utf8.allSatisfy { 0x21...0x7E ~= $0 }
    }

    func encode(into writer: inout ByteWriter) {
        writer.writeLengthPrefixed(id.utf8)
        writer.writeVarint(sequence)
        switch step {
        case .begin(let cursor):
            writer.write(UInt8(1))
            writer.writeLengthPrefixed(cursor)
        case .copy(let rows, let cursor, let point):
            writer.write(UInt8(2))
            writer.writeLengthPrefixed(rows)
            writer.writeLengthPrefixed(cursor)
            writer.write(point != nil)
            point?.encode(into: &writer)
        case .open(let extras):
            writer.write(UInt8(3))
            writer.writeOptional(extras?.encoded)
        case .abandon: writer.write(UInt8(4))
        case .fence: writer.write(UInt8(5))
        case .release: writer.write(UInt8(6))
        case .discard: writer.write(UInt8(7))
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let at = reader.offset
        id = try reader.readText("id")
        guard Self.isID(id) else { throw .invalid(field: "id", offset: at) }
        sequence = try reader.readVarint("sequence")
        switch try reader.read(UInt8.self, "step") {
        case 1: step = .begin(cursor: Bytes(try reader.readLengthPrefixed("cursor")))
        case 2:
            step = .copy(
                rows: Bytes(try reader.readLengthPrefixed("rows")),
                cursor: Bytes(try reader.readLengthPrefixed("cursor")),
                try reader.readBool("hasPoint") ? try RestoreCommand.Point(decoding: &reader) : nil)
        case 3:
            step = .open(
                try reader.readBool("hasExtras")
                    ? try TransferExtras(decoding: try reader.readLengthPrefixed("extras")) : nil)
        case 4: step = .abandon
        case 5: step = .fence
        case 6: step = .release
        case 7: step = .discard
        default: throw .invalid(field: "step", offset: at)
        }
    }
}

extension RestoreCommand.Point {
    /// For transfers, whose points always state their history floor.
    func encode(into writer: inout ByteWriter) {
        writer.writeRevision(revision)
        writer.writeRevision(compactRevision)
        writer.writeRevision(historyFloor ?? .none)
        skippedRevisions.encode(into: &writer)
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        self.init(
            revision: try reader.readBoundedRevision("revision"),
            compactRevision: try reader.readBoundedRevision("compactRevision"),
            historyFloor: try reader.readBoundedRevision("historyFloor"),
            skippedRevisions: try SkippedRevisions(decoding: &reader))
    }
}
