import Primitives
import RecordModel
import RecordStore
import RecoveryRepository

/// Identifies the transaction of a version within its keyspace, through splits and merges.
package struct TransactionKey: Hashable, Sendable {
    let time: UInt64
    /// The nonce of a transaction across groups, and the revision of any other.
    package let number: UInt64
    package let isAcrossGroups: Bool

    /// Sorts by time.
    package var ordered: Bytes {
        ExternalSorter.ordered(time) + ExternalSorter.ordered(number) + [
            isAcrossGroups ? 1 : 0
        ]
    }

    package init(_ row: RowView) {
        (time, isAcrossGroups) = (row.microseconds, row.transaction != nil)
        number = row.transaction?.nonce ?? UInt64(row.modRevision.rawValue)
    }

    init(ordered bytes: ArraySlice<UInt8>) throws {
        var reader = ByteReader(bytes)
        time = try reader.readBigEndian(UInt64.self, "time")
        number = try reader.readBigEndian(UInt64.self, "number")
        isAcrossGroups = try reader.readBool("isAcrossGroups")
    }
}

/// The rows of a sharded keyspace that a restore leaves out, so that it has no transaction in part. An expunge stays.
package struct Omission {
    /// Only later rows are left out.
    var after: UInt64
    /// nil for all of them.
    var transactions: Set<TransactionKey>?

    package func contains(_ row: RowView) -> Bool {
        row.microseconds > after && !row.isExpunge
            && transactions?.contains(TransactionKey(row)) != false
    }

    /// - Parameter rows: the group's, at least those later than `after`.
    /// - Returns: nil if the group loses no row.
    func applied(to group: RestoredKeyspace, _ rows: any RowStream) async throws
        -> RestoredKeyspace?
    {
        var (group, digest, first) = (group, LogicalDigest(), Revision?.none)
        var last = group.metadata.merge?.revision ?? .initial
        let cursor = RowCursor(rows)
        while let row = try await cursor.next() {
            guard contains(row) else {
                last = max(last, row.modRevision)
                continue
            }
            digest.add(row: row.encoded)
            group.rowCount &-= 1
            first = min(first ?? row.modRevision, row.modRevision)
        }
        guard let first else { return nil }
        group.digest = group.digest.subtracting(digest)
        group.point = group.point.lowered(to: max(last, Revision(first.rawValue - 1)), in: group.id)
        for (index, hold) in group.metadata.holds.enumerated() {
            group.metadata.holds[index].revision = min(hold.revision, group.point.revision)
        }
        group.omission = self
        return group
    }
}

extension RestoredKeyspace {
    /// - Parameter rows: as the backup has them.
    func kept(of rows: any RowStream) -> any RowStream {
        omission.map { omission in KeptRows(rows) { !omission.contains($0) } } ?? rows
    }
}

final class KeptRows: RowStream {
    private let rows: any RowStream
    private let isKept: (RowView) -> Bool

    init(_ rows: any RowStream, where isKept: @escaping (RowView) -> Bool) {
        (self.rows, self.isKept) = (rows, isKept)
    }

    func next() async throws -> Bytes? {
        var piece: Bytes = []
        while piece.isEmpty, var rest = try await rows.next()?[...] {
            piece.reserveCapacity(rest.count)
            while !rest.isEmpty {
                let row = try RowView(taking: &rest)
                if isKept(row) { piece += row.encoded }
            }
        }
        return piece.isEmpty ? nil : piece
    }
}
