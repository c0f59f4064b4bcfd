import BackupRepository
import Foundation
import Primitives
import RecordModel

/// The messages of `Archive.Upload` (docs/formats/peer-protocol.md).
enum GroupUpload {
    struct Request: Sendable {
        var settings: BackupSettings
        /// Of a created keyspace or shard; the upload fails if it is another by now.
        var incarnation: UInt64
        var isPoint: Bool
        /// nil for all rows. A point has them also if the history after it is gone.
        var after: Revision?
        /// What the backups have of a new shard's ancestors.
        var archived: [ArchivedRange]
    }

    enum Result: Sendable {
        /// - Parameter nextWrite: the timestamp of the first change that is left for the next segment.
        case uploaded(ManifestPart, nextWrite: UTCTime?)
        /// The history after the requested revision is gone.
        case compacted
    }
}

extension GroupUpload.Request {
    var encoded: Bytes {
        get throws {
            var writer = ByteWriter()
            writer.writeLengthPrefixed(Bytes(try JSONEncoder().encode(settings)))
            writer.write(incarnation)
            writer.write(isPoint)
            writer.writeRevision(after ?? .none)
            writer.writeVarint(UInt64(archived.count))
            for range in archived {
                range.keys.encode(into: &writer)
                writer.writeRevision(range.revision)
            }
            return writer.bytes
        }
    }

    init(decoding bytes: Bytes) throws {
        var reader = ByteReader(bytes)
        settings = try JSONDecoder().decode(
            BackupSettings.self, from: Data(try reader.readLengthPrefixed("settings")))
        incarnation = try reader.read(UInt64.self, "incarnation")
        isPoint = try reader.readBool("isPoint")
        let revision = try reader.readBoundedRevision("after")
        after = revision > .none ? revision : nil
        archived = []
        for _ in 0..<(try reader.readCount("archived")) {
            archived.append(
                ArchivedRange(
                    keys: try KeyInterval(decoding: &reader),
                    revision: try reader.readBoundedRevision("archived")))
        }
        try reader.expectEnd()
    }
}

extension GroupUpload.Result {
    var encoded: Bytes {
        get throws {
            guard case .uploaded(let part, let nextWrite) = self else { return [0] }
            var writer = ByteWriter()
            writer.write(true)
            writer.writeVarint(nextWrite?.microseconds ?? 0)
            try part.encode(into: &writer)
            return writer.bytes
        }
    }

    init(decoding bytes: Bytes) throws {
        var reader = ByteReader(bytes)
        self = .compacted
        if try reader.readBool("isUploaded") {
            let next = try reader.readVarint("nextWrite")
            self = .uploaded(
                try ManifestPart(decoding: &reader),
                nextWrite: next > 0 ? UTCTime(microseconds: next) : nil)
        }
        try reader.expectEnd()
    }
}

extension GroupUpload.Result {
    /// States the moment that a part has reached. One that leaves changes for the next segment reaches none.
    func reaching(_ moment: (ManifestPart) -> UTCTime?) -> Self {
        guard case .uploaded(var part, nextWrite: nil) = self else { return self }
        part.moment = moment(part)
        return .uploaded(part, nextWrite: nil)
    }
}
