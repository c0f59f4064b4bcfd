import FHIRCore
import FHIRSearch
import Primitives
import RecordModel

/// The tokens of a plain base in release 0.5.0, whose members may get any token at cluster level 5.
extension PageToken {
    private enum Form: UInt8 {
        case ofInstance = 2
        case after, offset
        case afterWithOffset = 6
    }

    private static func checksum(_ text: String) -> UInt32 { CRC32C.checksum(Bytes(text.utf8)) }

    private static func query(of request: Request) -> UInt32 {
        request.items.map { checksum(PercentCoding.encode($0)) } ?? 0
    }

    static func earlierBytes(of start: PagePosition, _ request: Request) -> Bytes {
        let revision: Revision? = start.revisions[PartitionLayout.first]
        var (form, last): (Form, VersionPosition?) = (.offset, nil)
        if case .after(let position) = start.onlyCursor {
            last = position
            form = revision == nil ? .ofInstance : start.offset == nil ? .after : .afterWithOffset
        }
        var writer = ByteWriter()
        writer.write(form.rawValue)
        writer.write(checksum(request.path))
        if let revision {
            writer.write(revision.rawValue)
            writer.write(Int64(start.now))
            writer.write(query(of: request))
            writer.write(Int64(-1))
        }
        if let last { writer.write(last.revision.rawValue) }
        if let last, form != .ofInstance { writer.write(last.subRevision) }
        if let offset = start.offset { writer.write(UInt32(clamping: offset)) }
        writer.write(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    static func earlierPosition(in bytes: Bytes, _ request: Request) throws -> PagePosition {
        var (reader, end) = (ByteReader(bytes.dropLast(4)), ByteReader(bytes.suffix(4)))
        guard try end.read(UInt32.self, "checksum") == CRC32C.checksum(bytes.dropLast(4)),
            let form = Form(rawValue: try reader.read(UInt8.self, "form")),
            try reader.read(UInt32.self, "path") == checksum(request.path),
            form != .ofInstance || request.items == nil
        else { throw failure }
        var start = PagePosition()
        if form != .ofInstance {
            start.revisions = [
                PartitionLayout.first: Revision(try reader.read(Int64.self, "revision"))
            ]
            start.now = Int(try reader.read(Int64.self, "now"))
            guard try reader.read(UInt32.self, "query") == query(of: request) else { throw failure }
            _ = try reader.read(Int64.self, "unused")
        }
        if form != .offset {
            let last = Revision(try reader.read(Int64.self, "last"))
            let index: UInt32 =
                form == .ofInstance ? 0 : try reader.read(UInt32.self, "subRevision")
            start.cursors = [
                PartitionLayout.first: .after(VersionPosition(revision: last, subRevision: index))
            ]
        }
        if form == .offset || form == .afterWithOffset {
            start.offset = Int(try reader.read(UInt32.self, "offset"))
        }
        try reader.expectEnd()
        return start
    }
}
