import Primitives
import RecordModel
import RecoveryRepository
import RecoveryRestore

/// Turns versions, which a backup has in key order, back into transactions in timestamp order.
///
/// The sort key is the transaction (timestamp, keyspace, revision or nonce, author), then the group and the record's key.
/// A version that is added twice counts once.
package final class TransactionSorter {
    private let sorter: ExternalSorter
    /// A larger transaction is given out in pieces. Only range deletions and the ends of leases get so large.
    private let pieceBytes: Int
    /// The time of the earliest untrusted version.
    private(set) var firstUntrusted: UTCTime?

    package init(scratch: String, pieceBytes: Int = 64 << 20) {
        sorter = ExternalSorter(scratch: scratch)
        self.pieceBytes = pieceBytes
    }

    package func add(
        _ row: RowView, after previous: RowView?, in keyspace: KeyspaceID, isTrusted: Bool
    )
        throws
    {
        precondition(
            previous.map { $0.key == row.key } ?? true,
            "revision \(row.modRevision) of \(keyspace) was given another record's predecessor")
        if !isTrusted {
            firstUntrusted = min(firstUntrusted ?? Self.time(of: row), Self.time(of: row))
        }
        var key = ByteWriter()
        key.writeRaw(ExternalSorter.ordered(row.microseconds))
        key.writeRaw(ExternalSorter.ordered(UInt64(try row.decoded().timestamp.logical)))
        key.writeLengthPrefixed(
            Bytes((row.transaction == nil ? keyspace : keyspace.whole).name.utf8))
        key.writeRaw(ExternalSorter.ordered(TransactionKey(row).number))
        key.writeLengthPrefixed(row.actor ?? [])
        key.writeRaw([0] + keyspace.name.utf8 + [0] as Bytes)
        key.writeRaw(row.key)
        let value: Bytes = [isTrusted ? 1 : 0] + row.encoded + (previous?.encoded ?? [])
        try sorter.add(key: key.bytes[...], value: value[...])
    }

    /// At most the end of the year 9999, so that a forged timestamp can be printed and read again.
    static func time(of row: RowView) -> UTCTime {
        UTCTime(microseconds: min(row.microseconds, 253_402_300_799_999_999))
    }

    private static func split(_ key: ArraySlice<UInt8>, of row: RowView) -> (
        transaction: ArraySlice<UInt8>, group: ArraySlice<UInt8>
    ) {
        let head = key.dropLast(row.key.count + 1)
        let end = head.lastIndex(of: 0) ?? head.startIndex
        return (head[..<end], head[end...].dropFirst())
    }

    private static func keyspace(_ name: ArraySlice<UInt8>) -> KeyspaceID {
        guard let keyspace = KeyspaceID(nameOrShard: String(decoding: name, as: UTF8.self)) else {
            preconditionFailure("\(name) was added as a keyspace")
        }
        return keyspace
    }

    func counts(where isWanted: (UTCTime, KeyspaceID) -> Bool) throws -> (all: Int, untrusted: Int)
    {
        var (all, untrusted, last) = (0, 0, ArraySlice<UInt8>())
        let cursor = try sorter.cursor()
        while let (key, value) = try cursor.next() {
            var rows = value.dropFirst()
            let row = try RowView(taking: &rows)
            let (transaction, group) = Self.split(key, of: row)
            guard transaction != last, isWanted(Self.time(of: row), Self.keyspace(group)) else {
                continue
            }
            last = transaction
            all += 1
            if value.first == 0 { untrusted += 1 }
        }
        return (all, untrusted)
    }

    package func forEach(_ body: (ArchivedTransaction) async throws -> Void) async throws {
        var current: ArchivedTransaction?
        var (lastKey, lastTransaction, bytes) = (ArraySlice<UInt8>(), ArraySlice<UInt8>(), 0)
        func flush() async throws {
            current?.changes.sort {
                ($0.after.modRevision, $0.after.subRevision) < (
                    $1.after.modRevision, $1.after.subRevision
                )
            }
            if let changes = current?.changes, let mark = changes.first?.after.transaction {
                current?.lacksVersions = changes.count < mark.versions
            }
            if let current { try await body(current) }
            current?.changes = []
            bytes = 0
        }
        let cursor = try sorter.cursor()
        while let (key, value) = try cursor.next() {
            guard key != lastKey else { continue }
            var rows = value.dropFirst()
            let row = try RowView(taking: &rows)
            let after = try row.decoded()
            let (transaction, group) = Self.split(key, of: row)
            let keyspace: KeyspaceID = Self.keyspace(group)
            if transaction != lastTransaction {
                try await flush()
                current = ArchivedTransaction(
                    keyspace: keyspace, revision: row.modRevision,
                    time: Self.time(of: row), actor: after.authorship.author,
                    isTrusted: true, changes: [])
            } else if bytes >= pieceBytes {
                current?.isPartial = true
                try await flush()
            }
            if value.first == 0 { current?.isTrusted = false }
            let before = rows.isEmpty ? nil : try RowView(taking: &rows).decoded()
            let other = keyspace == current?.keyspace ? nil : keyspace
            current?.changes.append(.init(before: before, after: after, group: other))
            bytes += value.count + MemoryLayout<ArchivedTransaction.Change>.stride
            (lastKey, lastTransaction) = (key, transaction)
        }
        try await flush()
    }
}
