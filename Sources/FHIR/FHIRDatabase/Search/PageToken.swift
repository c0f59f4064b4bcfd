import FHIRSearch
import FHIRCore
import Primitives
import RecordModel

/// Where a page of a search or history ended, as the `_page` parameter of its next link carries it:
/// base64url of version (1 byte), CRC-32C of what was asked (4), the position, CRC-32C of all
/// before (4). It holds all that is needed, so it outlives restarts and works at every node. The
/// checksums find damage and a token of another search; a forged one reaches nothing that the
/// search itself would not show.
struct PageToken: Hashable, Sendable {
    enum Position: Hashable, Sendable {
        /// `since` is the revision of the first page. Release 0.2.0 neither writes nor reads it.
        case search(QueryPosition, since: Revision?)
        /// The same place, as the index of a term in a version. It needs cluster level 4.
        case term(UInt32, of: VersionPosition, alternative: UInt32, since: Revision)
        case history(before: Revision)
        case snapshot(SnapshotPosition)
    }

    /// A place in a result that is read at one revision.
    struct SnapshotPosition: Hashable, Sendable {
        var revision: Revision
        /// The time of the first page, for the prefix `ap`.
        var now: Int64 = 0
        /// CRC-32C of the parameters that select the resources.
        var query: UInt32 = 0
        var cursor: Search.Cursor
        /// The matches before the page, if known. Beside `after`, it needs cluster level 3.
        var offset: Int?
    }

    var fingerprint: UInt32
    var position: Position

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

    var text: String {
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
            if case .after = position.cursor {
                writer.write(
                    position.offset == nil ? Self.afterVersion : Self.afterWithOffsetVersion)
            } else {
                writer.write(Self.offsetVersion)
            }
            writer.write(fingerprint)
            writer.write(position.revision.rawValue)
            writer.write(position.now)
            writer.write(position.query)
            // Releases up to 0.3.0 keep the total here, and count again if it is -1.
            writer.write(Int64(-1))
            switch position.cursor {
            case .after(let last):
                writer.write(last.revision.rawValue)
                writer.write(last.subRevision)
                if let offset = position.offset { writer.write(UInt32(clamping: offset)) }
            case .offset(let offset): writer.write(UInt32(clamping: offset))
            }
        }
        writer.write(CRC32C.checksum(writer.bytes))
        return Base64.url.encode(writer.bytes)
    }

    /// - Parameter fingerprint: of the request that the token came with.
    init(_ text: String, fingerprint: UInt32) throws(FHIRFailure) {
        guard let bytes = Base64.url.decode(text.utf8), bytes.count > 4 else { throw Self.failure }
        do {
            var checksum = ByteReader(bytes.suffix(4))
            guard try checksum.read(UInt32.self, "checksum") == CRC32C.checksum(bytes.dropLast(4))
            else { throw Self.failure }
            var reader = ByteReader(bytes.dropLast(4))
            let version = try reader.read(UInt8.self, "version")
            self.fingerprint = try reader.read(UInt32.self, "fingerprint")
            switch version {
            case Self.searchVersion, Self.searchSinceVersion:
                let after = QueryPosition(
                    alternative: try reader.read(UInt32.self, "alternative"),
                    value: Bytes(try reader.readLengthPrefixed("value")),
                    key: Bytes(try reader.readLengthPrefixed("key")))
                let since =
                    version == Self.searchVersion
                    ? nil : Revision(try reader.read(Int64.self, "since"))
                if let since, since <= .none { throw Self.failure }
                position = .search(after, since: since)
            case Self.termVersion:
                let (term, alternative) = try (
                    reader.read(UInt32.self, "term"), reader.read(UInt32.self, "alternative")
                )
                let (last, since): (VersionPosition, Revision) = try (reader.take(), reader.take())
                guard since > .none, last.revision > .none, last.subRevision < .max else {
                    throw Self.failure
                }
                position = .term(term, of: last, alternative: alternative, since: since)
            case Self.historyVersion:
                position = .history(before: Revision(try reader.read(Int64.self, "before")))
            case Self.afterVersion, Self.offsetVersion, Self.afterWithOffsetVersion:
                let revision = Revision(try reader.read(Int64.self, "revision"))
                let (now, query) = (
                    try reader.read(Int64.self, "now"), try reader.read(UInt32.self, "query")
                )
                _ = try reader.read(Int64.self, "total")
                let last =
                    version != Self.offsetVersion
                    ? Revision(try reader.read(Int64.self, "last")) : nil
                let number = try reader.read(UInt32.self, "number")
                var offset: Int? = last == nil ? Int(number) : nil
                if version == Self.afterWithOffsetVersion {
                    offset = Int(try reader.read(UInt32.self, "offset"))
                }
                guard revision > .none, (0..<1 << 60).contains(now),
                    (Revision.none...revision).contains(last ?? revision)
                else { throw Self.failure }
                position = .snapshot(
                    SnapshotPosition(
                        revision: revision, now: now, query: query,
                        cursor: last.map {
                            .after(VersionPosition(revision: $0, subRevision: number))
                        } ?? .offset(Int(number)), offset: offset))
            default: throw Self.failure
            }
            try reader.expectEnd()
        } catch {
            throw Self.failure
        }
        if self.fingerprint != fingerprint { throw Self.failure }
    }

    init(fingerprint: UInt32, position: Position) {
        self.fingerprint = fingerprint
        self.position = position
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

/// Below cluster level 3, a member of release 0.2.0 may get the token. It reads only `after` without an offset for the
/// order of positions, and only `offset` for other orders.
extension PageToken.SnapshotPosition {
    func next(after page: Search.Page, of search: Search, level: ClusterLevel) -> Self? {
        guard let cursor = page.next else { return nil }
        var next = self
        next.cursor = cursor
        next.offset = offset.map { $0 + page.matches.count }
        guard level < .three, let skipped = next.offset else { return next }
        if search.isByPosition { next.offset = nil } else { next.cursor = .offset(skipped) }
        return next
    }

    func previous(count: Int, _ limits: SearchLimits, level: ClusterLevel) -> Self? {
        guard level >= .three, let offset, offset > 0, offset - count <= limits.offsetMax else {
            return nil
        }
        var previous = self
        previous.cursor = .offset(max(0, offset - count))
        return previous
    }
}
