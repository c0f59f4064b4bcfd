import Primitives

/// The steps of a restore (docs/formats/ingestion.md). The final check is `Command.Body.restoreFinish`.
package enum RestoreCommand: Hashable, Sendable {
    /// What a recovery point states about one keyspace.
    package struct Point: Hashable, Sendable {
        package var revision: Revision
        package var compactRevision: Revision
        /// Nil if it follows from the keyspace's initial retention and `compactRevision`.
        package var historyFloor: Revision?
        package var skippedRevisions: SkippedRevisions

        package init(
            revision: Revision, compactRevision: Revision, historyFloor: Revision? = nil,
            skippedRevisions: SkippedRevisions = .none
        ) {
            self.revision = revision
            self.compactRevision = compactRevision
            self.historyFloor = historyFloor
            self.skippedRevisions = skippedRevisions
        }
    }

    /// Takes an empty keyspace out of service, or starts an unfinished restore over. Destroys
    /// nothing that `abort` cannot bring back.
    ///
    /// - Parameter keepsOtherRestore: refuse if a restore with another ID is unfinished.
    case begin(restoreID: String, Point, keepsOtherRestore: Bool)
    /// Jumps to a revision derived from the time (`RevisionJump`), and lets the keyspace serve.
    ///
    /// - Parameter clockMicroseconds: the proposer's wall clock, since 1970.
    case activate(
        restoreID: String, clockMicroseconds: UInt64,
        metadata: KeyspaceMetadata = KeyspaceMetadata())
    /// Returns the keyspace to its state before `begin`.
    case abort(restoreID: String)
    /// A `begin` or `step` of the derived index, between the finish and the activation. Only 0.5.0 proposes it.
    case index(restoreID: String, DerivedCommand)
    /// Drops the rows so far, and lets the replicas ingest them all.
    case stage(restoreID: String)
    /// Finishes the restore with the rows that the replicas have ingested.
    case adopt(restoreID: String, IngestionReceipt)
    /// Adds to the derived index of a restore that is verified or active. Only 0.5.0 proposes it.
    case indexRows(restoreID: String, RestoredIndex.Part)
    /// Adds later changes to a standby's verified restore. It needs `ClusterLevel.six`.
    case follow(restoreID: String, FollowStep)
    /// Closes a fenced keyspace for good, so that it can be loaded as a standby. It needs `ClusterLevel.six`.
    case demote(restoreID: String)
}

/// The encoding is in docs/formats/command.md.
extension RestoreCommand {
    enum Tag {
        static let begin: UInt8 = 1
        static let activate: UInt8 = 2
        static let abort: UInt8 = 3
        static let activateWithMetadata: UInt8 = 4
        static let index: UInt8 = 5
        static let stage: UInt8 = 6
        static let adopt: UInt8 = 7
        static let indexRows: UInt8 = 8
        static let follow: UInt8 = 9
        static let demote: UInt8 = 10
    }

    func encode(into writer: inout ByteWriter) {
        switch self {
        case .begin(let restoreID, let point, let keepsOtherRestore):
            writer.write(Tag.begin)
            writer.writeLengthPrefixed(restoreID.utf8)
            writer.writeZigzag(point.revision.rawValue)
            writer.writeZigzag(point.compactRevision.rawValue)
            writer.write(point.historyFloor != nil)
            if let floor = point.historyFloor { writer.writeZigzag(floor.rawValue) }
            point.skippedRevisions.encode(into: &writer)
            writer.write(keepsOtherRestore)
        case .activate(let restoreID, let clockMicroseconds, let metadata):
            writer.write(metadata.isEmpty ? Tag.activate : Tag.activateWithMetadata)
            writer.writeLengthPrefixed(restoreID.utf8)
            writer.writeVarint(clockMicroseconds)
            if !metadata.isEmpty { writer.writeLengthPrefixed(metadata.encoded) }
        case .index(let restoreID, let command):
            writer.write(Tag.index)
            writer.writeLengthPrefixed(restoreID.utf8)
            command.encode(into: &writer)
        case .stage(let restoreID):
            writer.write(Tag.stage)
            writer.writeLengthPrefixed(restoreID.utf8)
        case .adopt(let restoreID, let receipt):
            writer.write(Tag.adopt)
            writer.writeLengthPrefixed(restoreID.utf8)
            writer.writeRaw(receipt.encoded)
        case .indexRows(let restoreID, let part):
            writer.write(Tag.indexRows)
            writer.writeLengthPrefixed(restoreID.utf8)
            part.encode(into: &writer)
        case .follow(let restoreID, let step):
            writer.write(Tag.follow)
            writer.writeLengthPrefixed(restoreID.utf8)
            step.encode(into: &writer)
        case .demote(let restoreID):
            writer.write(Tag.demote)
            writer.writeLengthPrefixed(restoreID.utf8)
        case .abort(let restoreID):
            writer.write(Tag.abort)
            writer.writeLengthPrefixed(restoreID.utf8)
        }
    }

    init(decoding reader: inout ByteReader) throws(DecodingFailure) {
        let offset = reader.offset
        let tag = try reader.read(UInt8.self, "restore")
        let restoreID = try reader.readText("restoreID")
        switch tag {
        case Tag.begin:
            var point = Point(
                revision: Revision(try reader.readZigzag("revision")),
                compactRevision: Revision(try reader.readZigzag("compactRevision")))
            if try reader.readBool("hasHistoryFloor") {
                point.historyFloor = Revision(try reader.readZigzag("historyFloor"))
            }
            point.skippedRevisions = try SkippedRevisions(decoding: &reader)
            self = .begin(
                restoreID: restoreID, point,
                keepsOtherRestore: try reader.readBool("keepsOtherRestore"))
        case Tag.activate:
            self = .activate(
                restoreID: restoreID, clockMicroseconds: try reader.readVarint("clock"))
        case Tag.activateWithMetadata:
            self = .activate(
                restoreID: restoreID, clockMicroseconds: try reader.readVarint("clock"),
                metadata: try KeyspaceMetadata(decoding: try reader.readLengthPrefixed("metadata")))
        case Tag.abort: self = .abort(restoreID: restoreID)
        case Tag.index: self = .index(restoreID: restoreID, try DerivedCommand(decoding: &reader))
        case Tag.stage: self = .stage(restoreID: restoreID)
        case Tag.follow: self = .follow(restoreID: restoreID, try FollowStep(decoding: &reader))
        case Tag.demote: self = .demote(restoreID: restoreID)
        case Tag.adopt: self = .adopt(restoreID: restoreID, try IngestionReceipt(decoding: &reader))
        case Tag.indexRows:
            self = .indexRows(restoreID: restoreID, try RestoredIndex.Part(decoding: &reader))
        default: throw .invalid(field: "restore", offset: offset)
        }
    }
}
