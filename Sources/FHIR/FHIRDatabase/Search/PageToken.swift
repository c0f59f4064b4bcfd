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
        /// `since` is the revision of the first page. Release 0.2.0 neither writes nor reads it.
        case search(QueryPosition, since: Revision?)
        /// The same place, as the index of a term in a version. It needs cluster level 4.
        case term(UInt32, of: VersionPosition, alternative: UInt32, since: Revision)
        case history(before: Revision)
        case snapshot(PagePosition)
    }

    let binding: Binding
    let position: Position

    private static let searchVersion: UInt8 = 1
    private static let historyVersion: UInt8 = 2
    private static let afterVersion: UInt8 = 3
    private static let offsetVersion: UInt8 = 4
    private static let searchSinceVersion: UInt8 = 5
    private static let afterWithOffsetVersion: UInt8 = 6
    private static let termVersion: UInt8 = 7

    static func isOfTermSearch(_ text: String) -> Bool {
        [searchVersion, searchSinceVersion, termVersion].contains(
            Base64.url.decode(text.utf8)?.first)
    }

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
        case .search(let position, let since):
            writer.write(since == nil ? Self.searchVersion : Self.searchSinceVersion)
            writer.write(fingerprint)
            writer.write(position.alternative)
            writer.writeLengthPrefixed(position.value)
            writer.writeLengthPrefixed(position.key)
            if let since { writer.write(since.rawValue) }
        case .term(let term, let version, let alternative, let since):
            writer.write(Self.termVersion)
            writer.write(fingerprint)
            writer.write(term)
            writer.write(alternative)
            writer.put(version, since)
        case .history(let before):
            writer.write(Self.historyVersion)
            writer.write(fingerprint)
            writer.write(before.rawValue)
        case .snapshot(let position):
            let revision: Revision = position.revisions[PartitionLayout.first] ?? .none
            assert(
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
        case searchVersion, searchSinceVersion:
            let after = QueryPosition(
                alternative: try reader.read(UInt32.self, "alternative"),
                value: Bytes(try reader.readLengthPrefixed("value")),
                key: Bytes(try reader.readLengthPrefixed("key")))
            let since =
                version == searchVersion
                ? nil : Revision(try reader.read(Int64.self, "since"))
            if let since, since <= .none { throw failure }
            position = .search(after, since: since)
        case termVersion:
            let (term, alternative) = try (
                reader.read(UInt32.self, "term"), reader.read(UInt32.self, "alternative")
            )
            let (last, since): (VersionPosition, Revision) = try (reader.take(), reader.take())
            guard since > .none, last.revision > .none, last.subRevision < .max else {
                throw failure
            }
            position = .term(term, of: last, alternative: alternative, since: since)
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
        400, .value,
        "_page is not from a next link of this request. Follow the link unchanged, or repeat the search without _page"
    )

    /// Of what a search looks for: the same parameters give the same order of results.
    static func fingerprint(of query: RecordQuery) -> UInt32 {
        var writer = ByteWriter()
        for clause in query.clauses {
            writer.writeVarint(UInt64(clause.alternatives.count))
            for match in clause.alternatives {
                writer.writeLengthPrefixed(match.name)
                switch match.values {
                case .exact(let value):
                    writer.write(UInt8(0))
                    writer.writeLengthPrefixed(value)
                case .prefix(let prefix):
                    writer.write(UInt8(1))
                    writer.writeLengthPrefixed(prefix)
                case .range(let from, let to):
                    writer.write(UInt8(2 + (from == nil ? 0 : 1) + (to == nil ? 0 : 2)))
                    writer.writeLengthPrefixed(from ?? [])
                    writer.writeLengthPrefixed(to ?? [])
                }
            }
        }
        return CRC32C.checksum(writer.bytes)
    }
}
