import Foundation
import Primitives
import RecordModel
import Transfers

/// What a manifest says of one group, before the details are sealed. A replica sends it to the coordinator.
package struct ManifestPart: Sendable {
    package var keyspace: ChainManifest.Keyspace
    var details: SealedDetails.Keyspace
    /// Set by the coordinator if the part reaches a `SettledMoment`.
    package var moment: UTCTime?

    package var isClosed: Bool { details.metadata.isClosed }
    package var bytes: Int { keyspace.allPacks.reduce(0) { $0 + $1.bytes } }

    /// For a segment's part with all rows of a restored group. Their timestamps are older than the keyspace, so its first
    /// write is its activation, whose time is the revision at which it resumed.
    package mutating func markRestored() {
        let activation = UTCTime(
            microseconds: UInt64(keyspace.skippedRevisions?.last?.resumed ?? 0))
        (keyspace.isRestored, keyspace.firstWrite) = (true, min(activation, keyspace.lastWrite))
    }

    /// Whether a segment's part says nothing that the part before it did not.
    package func repeats(_ earlier: ManifestPart) -> Bool {
        keyspace.rowCount == 0 && keyspace.point == earlier.keyspace.point
            && details.metadata == earlier.details.metadata
            && details.hasAllLeases == earlier.details.hasAllLeases
    }
}

extension ManifestPart {
    /// A part without rows.
    ///
    /// - Parameter newest: at or after every change up to the point's revision.
    package init(
        _ name: String, _ point: RestoreCommand.Point, after: Revision = .none, newest: UTCTime,
        metadata: KeyspaceMetadata, hasAllLeases: Bool = true, created: KeyspaceCreation? = nil
    ) {
        let gaps = point.skippedRevisions.gaps.map {
            ChainManifest.Gap(point: $0.point.rawValue, resumed: $0.resumed.rawValue)
        }
        keyspace = ChainManifest.Keyspace(
            name: name, afterRevision: after.rawValue, revision: point.revision.rawValue,
            compactRevision: point.compactRevision.rawValue,
            historyFloor: point.historyFloor?.rawValue,
            skippedRevisions: gaps.isEmpty ? nil : gaps, lastWrite: newest, created: created,
            shardOf: metadata.shardMap?.identity)
        details = SealedDetails.Keyspace(
            digest: LogicalDigest(), metadata: metadata, hasAllLeases: hasAllLeases, lastKeys: [])
    }

    package func encode(into writer: inout ByteWriter) throws {
        writer.writeLengthPrefixed(Bytes(try JSONEncoder().encode(keyspace)))
        details.encode(into: &writer)
    }

    package init(decoding reader: inout ByteReader) throws {
        keyspace = try JSONDecoder().decode(
            ChainManifest.Keyspace.self, from: Data(try reader.readLengthPrefixed("keyspace")))
        details = try SealedDetails.Keyspace(decoding: &reader)
    }
}

extension SegmentPlanner<ManifestPart> {
    /// Continues the archive after a manifest.
    package init(after manifest: ChainManifest) {
        let positions = manifest.keyspaces.compactMap { stated in
            KeyspaceID(nameOrShard: stated.name).map {
                ArchivePosition(
                    id: $0, created: stated.created, shardOf: stated.shardOf,
                    revision: Revision(stated.revision), covered: stated.covered ?? manifest.covered
                )
            }
        }
        self.init(positions: positions, cut: manifest.covered)
    }
}
