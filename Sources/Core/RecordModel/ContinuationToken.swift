import Primitives

/// Where a page ended, as a client carries it to the next, to any node. Sealed with a digest of the
/// token and of the request that it belongs to: with another request, or mangled, it opens as nothing.
/// That finds mistakes, not forgery, which would gain nothing: a token names a place, and whoever may
/// ask for the page may ask for any other.
///
/// | Bytes | |
/// |---|---|
/// | 1 | format version |
/// | … | the place |
/// | 16 | `LogicalDigest` of the request, its length first, and of all before |
package enum ContinuationToken {
    private static let formatVersion: UInt8 = 1
    private static let digestBytes = 16

    package static func seal(_ place: Bytes, for request: Bytes) -> Bytes {
        let body = [formatVersion] + place
        return body + digest(body, request)
    }

    /// The place; nil where the token is of another request or none at all.
    package static func open(_ token: Bytes, for request: Bytes) -> Bytes? {
        guard token.count > digestBytes, token[0] == formatVersion else { return nil }
        let body = Bytes(token.dropLast(digestBytes))
        guard Bytes(token.suffix(digestBytes)) == digest(body, request) else { return nil }
        return Bytes(body.dropFirst())
    }

    private static func digest(_ body: Bytes, _ request: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: body.count + request.count + 8)
        writer.writeLengthPrefixed(request)
        writer.writeRaw(body)
        var digest = LogicalDigest()
        digest.add(row: writer.bytes)
        return digest.bytes
    }
}

/// The page after one of a query: all pages are of one revision.
package struct QueryContinuation: Hashable, Sendable {
    package var revision: Revision
    package var after: QueryPosition

    package init(revision: Revision, after: QueryPosition) {
        self.revision = revision
        self.after = after
    }

    /// - Parameter scope: what else the token belongs to, such as the keyspace.
    package func token(_ clauses: [RecordQuery.Clause], scope: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: after.value.count + after.key.count + 24)
        writer.writeZigzag(revision.rawValue)
        writer.writeVarint(UInt64(after.alternative))
        writer.writeLengthPrefixed(after.value)
        writer.writeLengthPrefixed(after.key)
        return ContinuationToken.seal(writer.bytes, for: Self.request(clauses, scope))
    }

    package init?(token: Bytes, _ clauses: [RecordQuery.Clause], scope: Bytes) {
        guard let place = ContinuationToken.open(token, for: Self.request(clauses, scope)) else {
            return nil
        }
        var reader = ByteReader(place)
        do {
            revision = Revision(try reader.readZigzag("revision"))
            after = QueryPosition(
                alternative: try reader.readVarint32("alternative"),
                value: Bytes(try reader.readLengthPrefixed("value")),
                key: Bytes(try reader.readLengthPrefixed("key")))
            try reader.expectEnd()
        } catch {
            return nil
        }
        // Whoever forges a token can seal any number.
        guard revision >= .initial else { return nil }
    }

    private static func request(_ clauses: [RecordQuery.Clause], _ scope: Bytes) -> Bytes {
        var writer = ByteWriter()
        writer.writeLengthPrefixed(Bytes("query".utf8) + scope)
        QueryGuard.encode([QueryGuard(clauses, since: .none)], into: &writer)
        return writer.bytes
    }
}

/// The order of a key's changes: by revision, and within one by their order in it.
package struct VersionPosition: Hashable, Comparable, Sendable {
    package var revision: Revision
    package var subRevision: UInt32

    package init(revision: Revision, subRevision: UInt32) {
        self.revision = revision
        self.subRevision = subRevision
    }

    package static func < (a: Self, b: Self) -> Bool {
        (a.revision, a.subRevision) < (b.revision, b.subRevision)
    }

    /// The page of a key's history that goes on below this version.
    package func token(historyOf key: Bytes, scope: Bytes) -> Bytes {
        var writer = ByteWriter(reserving: 16)
        writer.writeZigzag(revision.rawValue)
        writer.writeVarint(UInt64(subRevision))
        return ContinuationToken.seal(writer.bytes, for: Self.request(key, scope))
    }

    package init?(token: Bytes, historyOf key: Bytes, scope: Bytes) {
        guard let place = ContinuationToken.open(token, for: Self.request(key, scope)) else {
            return nil
        }
        var reader = ByteReader(place)
        do {
            revision = Revision(try reader.readZigzag("revision"))
            subRevision = try reader.readVarint32("subRevision")
            try reader.expectEnd()
        } catch {
            return nil
        }
        guard revision >= .initial else { return nil }
    }

    private static func request(_ key: Bytes, _ scope: Bytes) -> Bytes {
        var writer = ByteWriter()
        writer.writeLengthPrefixed(Bytes("history".utf8) + scope)
        writer.writeLengthPrefixed(key)
        return writer.bytes
    }
}
