import BackupRepository
import Cryptography
import Primitives
import RecordModel
import RecoveryRepository
import Threading

extension Pack {
    /// - Returns: bytes that consist of `rowCount` rows.
    func rows(from chain: Chain, with identities: [AgeIdentity]) async throws -> Bytes {
        let file = try await fetch(from: chain.store)
        return try await offload {
            let rows = try open(file, with: identities)
            var (rest, count) = (rows[...], 0)
            while !rest.isEmpty, (try? RowView(taking: &rest)) != nil { count += 1 }
            guard rest.isEmpty, count == rowCount else {
                throw BackupProblem(
                    .malformed, object: key,
                    "does not hold the \(rowCount) rows that its manifest states")
            }
            return rows
        }
    }
}

/// The rows of packs, which are read ahead.
final class PackRows: RowStream {
    private var packs: Prefetcher<Pack, Bytes>

    init(_ packs: [Pack], in chain: Chain, identities: [AgeIdentity]) {
        self.packs = Prefetcher(packs, bytes: \.uncompressedBytes) {
            try await $0.rows(from: chain, with: identities)
        }
    }

    func next() async throws -> Bytes? { try await packs.next() }
}

/// Reads one shard after the other.
final class JoinedRows: RowStream {
    private var waiting: ArraySlice<Int>
    private var current: (any RowStream)?
    private let open: (Int) throws -> any RowStream

    init(_ indices: [Int], _ open: @escaping (Int) throws -> any RowStream) {
        waiting = indices[...]
        self.open = open
    }

    func next() async throws -> Bytes? {
        while true {
            if let piece = try await current?.next() { return piece }
            current = try waiting.popFirst().map(open)
            if current == nil { return nil }
        }
    }
}

/// Earlier rows with later changes, both in key order. For the same key, the earlier rows come first.
package final class MergedRows: RowStream {
    private static let pieceBytes = 1 << 20

    private let earlier: (any RowStream)?
    private let changes: ExternalSorter.Cursor
    private let expunged: ExpungedKeys
    private let keys: KeyInterval?
    private var change: ExternalSorter.Entry?
    private var rest: ArraySlice<UInt8> = []
    private var isAtEnd = false

    /// - Parameter keys: leave out the other keys.
    package init(
        _ earlier: (any RowStream)?, changes: ExternalSorter.Cursor,
        without expunged: ExpungedKeys = ExpungedKeys(), in keys: KeyInterval = .everything
    ) throws {
        self.expunged = expunged
        self.earlier = earlier
        self.changes = changes
        self.keys = keys == .everything ? nil : keys
        change = try changes.next()
    }

    package func nextOfAnySize() async throws -> Bytes? {
        guard change == nil, keys == nil, expunged.isEmpty, rest.isEmpty else {
            return try await next()
        }
        return try await earlier?.nextOfAnySize()
    }

    package func next() async throws -> Bytes? {
        var piece: Bytes = []
        piece.reserveCapacity(Self.pieceBytes + (64 << 10))
        while piece.count < Self.pieceBytes, !isAtEnd {
            if rest.isEmpty {
                rest = []
                rest = try await earlier?.next()?[...] ?? []
            }
            if change == nil, keys == nil, expunged.isEmpty, !rest.isEmpty {
                // Nothing is merged or left out, so only the rows' lengths are read.
                var reader = ByteReader(rest)
                while reader.remaining > 0,
                    piece.count + rest.count - reader.remaining < Self.pieceBytes
                { _ = try reader.readLengthPrefixed("row") }
                piece += rest[..<(rest.endIndex - reader.remaining)]
                rest = rest.suffix(reader.remaining)
                continue
            }
            var remainder = rest
            let row = remainder.isEmpty ? nil : try RowView(taking: &remainder)
            if let (key, value) = change, row.map({ compareBytes(key, $0.key) < 0 }) ?? true {
                var encoded = value
                if isWanted(key),
                    try expunged.isEmpty || !expunged.erases(RowView(taking: &encoded))
                {
                    piece += value
                }
                change = try changes.next()
            } else if let row {
                if isWanted(row.key), !expunged.erases(row) { piece += row.encoded }
                rest = remainder
            } else {
                break
            }
        }
        return piece.isEmpty ? nil : piece
    }

    /// - Parameter key: the next one in order.
    private func isWanted(_ key: ArraySlice<UInt8>) -> Bool {
        guard let keys else { return true }
        isAtEnd = keys.upper.map { compareBytes(key, $0[...]) >= 0 } ?? false
        return !isAtEnd && compareBytes(key, keys.lower[...]) >= 0
    }
}

/// The rows of a merged shard. Its ancestors counted their revisions independently, so two rows may have the same
/// revision and sub-revision, which a store does not allow. This gives each key range its own sub-revisions.
final class RenumberedRows: RowStream {
    private let rows: any RowStream
    private let boundaries: [Bytes]
    private let last: Revision
    private var range = 0

    /// - Parameters:
    ///   - boundaries: the first keys of all ranges but the first, in order.
    ///   - last: later revisions are common to all ranges.
    init(_ rows: any RowStream, boundaries: [Bytes], through last: Revision) {
        self.rows = rows
        self.boundaries = boundaries
        self.last = last
    }

    func next() async throws -> Bytes? {
        guard var rest = try await rows.next()?[...] else { return nil }
        var piece = ByteWriter(reserving: rest.count + (16 << 10))
        while !rest.isEmpty {
            let row = try RowView(taking: &rest)
            while range < boundaries.count, compareBytes(row.key, boundaries[range][...]) >= 0 {
                range += 1
            }
            let number = Int(row.subRevision) * (boundaries.count + 1) + range
            guard row.modRevision <= last, number != row.subRevision else {
                piece.writeRaw(row.encoded)
                continue
            }
            // Half of the numbers stay free for the merges of the restored cluster.
            guard number <= Int32.max else {
                throw BackupProblem(
                    .refused,
                    "revision \(row.modRevision) of a merged shard has too many changes to renumber; restore from a point after the merge"
                )
            }
            var version = try row.decoded()
            version.subRevision = UInt32(number)
            VersionRow.encode(version, into: &piece)
        }
        return piece.bytes
    }
}

extension RowView {
    /// nil for a deletion.
    package func record() throws(DecodingFailure) -> Record? {
        guard !isDeletion, case .put(let record) = try decoded().kind else { return nil }
        return record
    }
}
