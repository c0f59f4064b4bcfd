import Primitives
import RecordModel
import RecordStore

/// A cursor as text, from which any node continues the file. A forged one can only skip or repeat lines, since every
/// resource is still checked against the selection and the caller's scopes.
extension ExportCursor {
    fileprivate enum Tag: UInt8 {
        /// Of an `ExportIncrement`.
        case changes = 1
        case patients, index, scan, records
    }

    /// nil at the end, and where the cursor is too large or may name a hidden resource.
    var checkpoint: String? {
        if case .scan(let scan) = source, scan.followsOmitted { return nil }
        if case .records = source { return nil }
        return place.map { selection.job.checkpoint(at: $0, in: file) }
    }

    /// For other members only. It leaves out which resources a walk has written. nil at the end.
    var place: Bytes? {
        var writer = ByteWriter(reserving: 64)
        switch source {
        case .finished: return nil
        case .records(let walk):
            writer.put(Tag.records.rawValue, walk.patients.count, walk.keys.map { Array($0) })
        case .patients(let rest):
            writer.write(Tag.patients.rawValue)
            writer.writeVarint(UInt64(rest.count))
        case .index(let after):
            writer.write(Tag.index.rawValue)
            writer.write(position: after)
        case .scan(let scan):
            writer.write(Tag.scan.rawValue)
            writer.write(position: scan.nextChange)
            writer.write(position: scan.suppliedThrough)
            writer.writeLengthPrefixed(Bytes(scan.nextKey.dropFirst(prefix.count)))
        }
        return writer.bytes
    }

    mutating func resume(atPlace place: Bytes) throws {
        var wire = ByteReader(place)
        if try UInt8(from: &wire) == Tag.records.rawValue {
            let (count, keys): (Int, [Bytes]?) = try (wire.take(), wire.takeOptional())
            source = .records(Walk(patients: selection.ownPatients.suffix(count), keys: keys?[...]))
            return
        }
        guard let decoded = try decode(place) else { throw wire.invalid }
        source = decoded
        guard case .scan(var scan) = decoded else { return }
        scan.followsOmitted = true
        source = .scan(scan)
    }

    mutating func resume(at checkpoint: String, _ reader: RecordReader) throws {
        guard let decoded = try? decode(selection.job.place(of: checkpoint, in: file)) else {
            throw ExportJob.badCheckpoint
        }
        // The lines so far depend on the changes that the scan has seen. A restore may have undone them.
        if case .scan(let scan) = decoded, scan.nextChange.subRevision > 0 {
            try reader.checkReadable(scan.nextChange.revision)
        }
        source = decoded
    }

    private func decode(_ bytes: Bytes) throws -> Source? {
        var reader = ByteReader(bytes)
        switch Tag(rawValue: try reader.read("tag")) {
        case nil, .records, .changes: return nil
        case .patients:
            let count = Int(clamping: try reader.readVarint("count"))
            return selection.patients.map { _ in .patients(selection.ownPatients.suffix(count)) }
        case .index: return .index(after: try reader.readPosition())
        case .scan:
            guard let change = try reader.readPosition(), change.revision > selection.job.revision
            else {
                return nil
            }
            let supplied = try reader.readPosition()
            return .scan(
                Scan(
                    nextKey: try prefix + reader.readLengthPrefixed("key"), nextChange: change,
                    suppliedThrough: supplied))
        }
    }
}

extension ExportIncrement {
    /// As `ExportCursor.place`.
    var encodedPosition: Bytes? {
        position.map {
            var writer = ByteWriter(reserving: 16)
            writer.write(ExportCursor.Tag.changes.rawValue)
            writer.write(position: $0)
            return writer.bytes
        }
    }

    static func position(encodedAs bytes: Bytes) throws -> VersionPosition {
        var reader = ByteReader(Bytes(bytes.dropFirst()))
        guard bytes.first == ExportCursor.Tag.changes.rawValue,
            let position = try? reader.readPosition()
        else { throw ExportJob.badCheckpoint }
        return position
    }
}

extension ExportJob {
    static var badCheckpoint: FHIRFailure {
        FHIRFailure(.invalidRequest, .value, "_after is not a checkpoint of this file")
    }

    func checkpoint(at place: Bytes, in file: String) -> String {
        Base64.url.encode(ContinuationToken.seal(place, for: key + "\(file)/".utf8))
    }

    func place(of checkpoint: String, in file: String) throws -> Bytes {
        guard let sealed = Base64.url.decode(checkpoint.utf8),
            let place = ContinuationToken.open(sealed, for: key + "\(file)/".utf8)
        else { throw Self.badCheckpoint }
        return place
    }
}

extension ByteWriter {
    fileprivate mutating func write(position: VersionPosition?) {
        writeVarint(UInt64(position?.revision.rawValue ?? 0))
        writeVarint(UInt64(position?.subRevision ?? 0))
    }
}

extension ByteReader {
    fileprivate mutating func readPosition() throws -> VersionPosition? {
        let revision = Revision(min(Int64(clamping: try readVarint("revision")), .max - 2))
        let read = VersionPosition(
            revision: revision, subRevision: UInt32(clamping: try readVarint("subRevision")))
        return revision == .none ? nil : read
    }
}
