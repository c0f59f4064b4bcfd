import Primitives

/// Where a query or a feed stands in a sharded keyspace. It names keys and no shards, so it outlasts splits and merges.
package struct ShardCursor: Hashable, Sendable {
    package struct Piece: Hashable, Sendable {
        package var keys: KeyInterval
        /// Of a feed: the next revision; `Revision.none` for the next that is made.
        /// Of a query with a moment: the revision of these keys at that moment.
        package var revision = Revision.none
        /// Of a query: the shard's own continuation; empty before its first page.
        package var continuation: Bytes = []

        package init(_ keys: KeyInterval, revision: Revision = .none) {
            self.keys = keys
            self.revision = revision
        }
    }

    package static let piecesMax = 2 * ShardMap.originsMax

    /// In key order, each beginning where the one before ends.
    package var pieces: [Piece]
    /// Of a linearizable query: the time that all its pages show.
    package var moment: UInt64?

    package init(_ piece: Piece) { pieces = [piece] }

    /// Joins equal neighbours, and cuts the pieces so that each lies in one shard.
    package mutating func align(with map: ShardMap) {
        var joined: [Piece] = []
        for piece in pieces {
            if let last = joined.last, last.revision == piece.revision,
                last.continuation == piece.continuation
            {
                joined[joined.count - 1].keys.upper = piece.keys.upper
            } else {
                joined.append(piece)
            }
        }
        pieces = joined.flatMap { piece in
            map.shards(of: piece.keys).map { shard in
                var part = piece
                part.keys = piece.keys.intersection(shard.keys) ?? piece.keys
                return part
            }
        }
    }

    /// - Parameter scope: what the token is valid for.
    package func token(scope: Bytes) -> Bytes {
        var writer = ByteWriter()
        writer.writeLengthPrefixed(pieces.first?.keys.lower ?? [])
        writer.writeVarint(UInt64(pieces.count))
        for piece in pieces {
            writer.writeOptional(piece.keys.upper)
            writer.writeRevision(piece.revision)
            writer.writeLengthPrefixed(piece.continuation)
        }
        if let moment { writer.writeVarint(moment) }
        return ContinuationToken.seal(writer.bytes, for: scope)
    }

    /// nil unless `token(scope:)` made it for this scope.
    package init?(token: Bytes, scope: Bytes) {
        guard let content = ContinuationToken.open(token, for: scope) else { return nil }
        var reader = ByteReader(content)
        pieces = []
        do throws(DecodingFailure) {
            var lower: Bytes? = Bytes(try reader.readLengthPrefixed("lower"))
            let count = try reader.readCount("pieces", elementBytesMin: 3)
            guard 1...Self.piecesMax ~= count else { return nil }
            for _ in 0..<count {
                guard let start = lower else { return nil }
                lower = try reader.readOptional("upper")
                var piece = Piece(
                    KeyInterval(lower: start, upper: lower),
                    revision: try reader.readBoundedRevision("revision"))
                piece.continuation = Bytes(try reader.readLengthPrefixed("continuation"))
                guard !piece.keys.isEmpty else { return nil }
                pieces.append(piece)
            }
            if reader.remaining > 0 { moment = try reader.readTime("moment") }
            try reader.expectEnd()
        } catch {
            return nil
        }
    }
}
