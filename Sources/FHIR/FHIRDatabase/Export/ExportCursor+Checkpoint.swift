import Primitives
import RecordModel
import RecordStore

/// A cursor as text, from which any node continues the file. A forged one can only skip or repeat lines, since every
/// resource is still checked against the selection and the caller's scopes.
extension ExportCursor {
    private enum Tag: UInt8 {
        case changes = 1
        case patients, index, scan, records
    }

    private var identity: Bytes { selection.job.key + prefix }

    /// nil at the end, and where the cursor is too large or may name a hidden resource.
    var checkpoint: String? {
        if case .scan(let scan) = source, scan.followsOmitted { return nil }
        if case .records = source { return nil }
        return place.map { Base64.url.encode(ContinuationToken.seal($0, for: identity)) }
    }

    /// For other members only. It leaves out which resources a walk has written. nil at the end.
    var place: Bytes? {
        var writer = ByteWriter(reserving: 64)
        func write(_ position: VersionPosition?) {
            writer.writeVarint(UInt64(position?.revision.rawValue ?? 0))
            writer.writeVarint(UInt64(position?.subRevision ?? 0))
        }
        switch source {
        case .finished: return nil
        case .records(let walk):
            writer.put(Tag.records.rawValue, walk.patients.count, walk.keys.map { Array($0) })
        case .changes(let start):
            writer.write(Tag.changes.rawValue)
            write(start)
        case .patients(let rest):
            writer.write(Tag.patients.rawValue)
            writer.writeVarint(UInt64(rest.count))
        case .index(let after):
            writer.write(Tag.index.rawValue)
            write(after)
        case .scan(let scan):
            writer.write(Tag.scan.rawValue)
            write(scan.nextChange)
            write(scan.suppliedThrough)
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
        guard let sealed = Base64.url.decode(checkpoint.utf8),
            let bytes = ContinuationToken.open(sealed, for: identity),
            let decoded = try? decode(bytes)
        else {
            throw FHIRFailure(.invalidRequest, .value, "_after is not a checkpoint of this file")
        }
        // The lines so far depend on the changes that the scan has seen. A restore may have undone them.
        if case .scan(let scan) = decoded, scan.nextChange.subRevision > 0 {
            try reader.checkReadable(scan.nextChange.revision)
        }
        source = decoded
    }

    private func decode(_ bytes: Bytes) throws -> Source? {
        var reader = ByteReader(bytes)
        func position() throws -> VersionPosition? {
            let revision = Revision(
                min(Int64(clamping: try reader.readVarint("revision")), .max - 2))
            let read = VersionPosition(
                revision: revision,
                subRevision: UInt32(clamping: try reader.readVarint("subRevision")))
            return revision == .none ? nil : read
        }
        guard let tag = Tag(rawValue: try reader.read("tag")),
            (tag == .changes) == (selection.job.firstRevision != nil)
        else { return nil }
        switch tag {
        case .records: return nil
        case .changes:
            return try position().map {
                .changes(from: max($0, .first(of: selection.job.firstRevision ?? .initial)))
            }
        case .patients:
            let count = Int(clamping: try reader.readVarint("count"))
            return selection.patients.map { _ in .patients(selection.ownPatients.suffix(count)) }
        case .index: return .index(after: try position())
        case .scan:
            guard let change = try position(), change.revision > selection.job.revision else {
                return nil
            }
            let supplied = try position()
            return .scan(
                Scan(
                    nextKey: try prefix + reader.readLengthPrefixed("key"), nextChange: change,
                    suppliedThrough: supplied))
        }
    }
}
