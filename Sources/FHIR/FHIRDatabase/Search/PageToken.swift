import FHIRSearch
import FHIRCore
import Primitives
import RecordModel

/// Where a page of a search or history starts, as the `_page` parameter of a link carries it in base64url.
///
/// It holds all that is needed, so it outlives restarts and works at every member. Its binding finds damage and a token
/// of another request. A forged one reaches nothing that the request itself would not show.
///
/// Invariants:
/// 1. A token with a checksum names no partition but the first, and no moment.
/// 2. A token with a digest has a `snapshot` position.
/// 3. The bytes of both forms are those of the previous release, because any member may get a token in a rolling upgrade.
struct PageToken: Sendable {
    /// Ties a token to its request, and selects its form.
    enum Binding: Sendable {
        /// For a plain base: a version (1 byte), this CRC-32C of what was asked (4), the position, and the CRC-32C of
        /// all before (4).
        case checksum(UInt32)
        /// For a partitioned base: a `ContinuationToken` for this text, which identifies the base and what was asked.
        case digest(String)

        static func checksum(ofPath path: String) -> Binding {
            .checksum(CRC32C.checksum(Bytes(path.utf8)))
        }
    }

    enum Position: Sendable {
        case history(before: Revision)
        case snapshot(PagePosition)
    }

    let binding: Binding
    let position: Position

    private static let historyVersion: UInt8 = 2
    private static let afterVersion: UInt8 = 3
    private static let offsetVersion: UInt8 = 4
    private static let afterWithOffsetVersion: UInt8 = 6

    init(binding: Binding, position: Position) {
        (self.binding, self.position) = (binding, position)
    }

    /// - Parameter binding: of the request that the token came with.
    init(_ text: String, _ binding: Binding) throws(FHIRFailure) {
        guard let bytes = Base64.url.decode(text.utf8) else { throw Self.failure }
        self.binding = binding
        do {
            switch binding {
            case .checksum(let fingerprint):
                position = try Self.position(in: bytes, fingerprint: fingerprint)
            case .digest(let request):
                position = .snapshot(try Self.position(in: bytes, sealedFor: request))
            }
        } catch {
            throw Self.failure
        }
    }

    var text: String {
        switch (binding, position) {
        case (.checksum(let fingerprint), _): Base64.url.encode(bytes(fingerprint: fingerprint))
        case (.digest(let request), .snapshot(let start)):
            Base64.url.encode(Self.bytes(of: start, sealedFor: request))
        case (.digest, _): preconditionFailure("a page token with a digest has no snapshot")
        }
    }

    // MARK: With a digest

    private static func bytes(of start: PagePosition, sealedFor request: String) -> Bytes {
        var wire = ByteWriter()
        // The fifth field is unused.
        wire.put(start.revisions, start.cursors, start.offset ?? 0, start.now, Int?.none)
        start.moments?.write(to: &wire)
        return ContinuationToken.seal(wire.bytes, for: Bytes(request.utf8))
    }

    private static func position(in bytes: Bytes, sealedFor request: String) throws -> PagePosition
    {
        guard let body = ContinuationToken.open(bytes, for: Bytes(request.utf8)) else {
            throw failure
        }
        var wire = ByteReader(body)
        var start = PagePosition(revisions: try wire.take(), cursors: try wire.take())
        let (offset, now): (Int, Int) = try (wire.take(), wire.take())
        let _: Int? = try wire.takeOptional()
        if wire.remaining > 0 { start.moments = try PartitionSnapshot.Moments(from: &wire) }
        try wire.expectEnd()
        guard [offset, now].allSatisfy((0..<1 << 60).contains),
            start.moments == nil || start.moments?.ofOthers != nil,
            start.revisions.values.allSatisfy({ $0 > .none })
        else { throw failure }
        (start.offset, start.now) = (offset, now)
        return start
    }

    // MARK: With a checksum

    private func bytes(fingerprint: UInt32) -> Bytes {
        var writer = ByteWriter()
        switch position {
        case .history(let before):
            writer.write(Self.historyVersion)
            writer.write(fingerprint)
            writer.write(before.rawValue)
        case .snapshot(let position):
            let revision: Revision = position.revisions[PartitionLayout.first] ?? .none
            precondition(
                position.moments == nil && Array(position.revisions.keys) == [PartitionLayout.first]
                    && position.cursors.keys.allSatisfy { $0 == PartitionLayout.first },
                "a page token with a checksum names another partition or a moment")
            if case .after = position.onlyCursor {
                writer.write(
                    position.offset == nil ? Self.afterVersion : Self.afterWithOffsetVersion)
            } else {
                writer.write(Self.offsetVersion)
            }
            writer.write(fingerprint)
            writer.write(revision.rawValue)
            writer.write(Int64(position.now))
            writer.write(position.query)
            // This field is unused.
            writer.write(Int64(-1))
            switch position.onlyCursor {
            case .after(let last):
                writer.write(last.revision.rawValue)
                writer.write(last.subRevision)
                if let offset = position.offset { writer.write(UInt32(clamping: offset)) }
            case .offset(let offset): writer.write(UInt32(clamping: offset))
            }
        }
        writer.write(CRC32C.checksum(writer.bytes))
        return writer.bytes
    }

    private static func position(in bytes: Bytes, fingerprint: UInt32) throws -> Position {
        guard bytes.count > 4 else { throw failure }
        var checksum = ByteReader(bytes.suffix(4))
        guard try checksum.read(UInt32.self, "checksum") == CRC32C.checksum(bytes.dropLast(4))
        else { throw failure }
        var reader = ByteReader(bytes.dropLast(4))
        let version = try reader.read(UInt8.self, "version")
        guard try reader.read(UInt32.self, "fingerprint") == fingerprint else { throw failure }
        let position: Position
        switch version {
        case historyVersion:
            position = .history(before: Revision(try reader.read(Int64.self, "before")))
        case afterVersion, offsetVersion, afterWithOffsetVersion:
            let revision = Revision(try reader.read(Int64.self, "revision"))
            let (now, query) = (
                try reader.read(Int64.self, "now"), try reader.read(UInt32.self, "query")
            )
            _ = try reader.read(Int64.self, "unused")
            let last =
                version != offsetVersion
                ? Revision(try reader.read(Int64.self, "last")) : nil
            let number = try reader.read(UInt32.self, "number")
            var offset: Int? = last == nil ? Int(number) : nil
            if version == afterWithOffsetVersion {
                offset = Int(try reader.read(UInt32.self, "offset"))
            }
            guard revision > .none, (0..<1 << 60).contains(now),
                (Revision.none...revision).contains(last ?? revision)
            else { throw failure }
            var start = PagePosition(
                revisions: [PartitionLayout.first: revision], offset: offset, now: Int(now),
                query: query)
            start.cursors[PartitionLayout.first] = last.map {
                .after(VersionPosition(revision: $0, subRevision: number))
            }
            position = .snapshot(start)
        default: throw failure
        }
        try reader.expectEnd()
        return position
    }

    static let failure = FHIRFailure(
        .invalidRequest, .value,
        "_page is not from a next link of this request. Follow the link unchanged, or repeat the search without _page"
    )
}
