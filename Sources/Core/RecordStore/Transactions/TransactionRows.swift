import Primitives
import RecordModel
import Synchronization

/// Table `transactions` (docs/formats/transactions.md, "Rows").
extension KeyLayout {
    enum TransactionRow: UInt8 {
        case prepared = 1
        case decision = 2
        /// A revision that was applied after its commit time.
        case late = 3
    }

    func transactions(_ kind: TransactionRow) -> RawRange {
        let table = prefix(.transactions, segment)
        return RawRange(lower: table + [kind.rawValue], upper: table + [kind.rawValue + 1])
    }

    func transaction(_ kind: TransactionRow, _ id: TransactionID) -> Bytes {
        var raw = prefix(.transactions, segment, reserving: 17)
        raw.append(kind.rawValue)
        Self.appendBigEndian(id.start, to: &raw)
        Self.appendBigEndian(id.nonce, to: &raw)
        return raw
    }
}

/// The frame of the table's values: a format version, the fields and a row checksum.
enum TransactionValue {
    private static let formatVersion: UInt8 = 1

    static func encode(under row: Bytes, _ fields: (inout ByteWriter) -> Void) -> Bytes {
        var writer = ByteWriter(reserving: 128)
        writer.write(formatVersion)
        fields(&writer)
        return writer.seal(under: row)
    }

    static func decode<Value>(
        _ value: Bytes, under row: Bytes,
        _ fields: (inout ByteReader) throws(DecodingFailure) -> Value
    ) throws(RecordStoreError) -> Value {
        try SealedRow.decode(
            value, version: formatVersion, under: row, table: "transactions", fields)
    }
}

/// The decoded rows of prepared transactions, which every write and read of their group is compared with.
final class PreparedCache: Sendable {
    private let parts = Mutex<[PreparedTransaction: PreparedPart]>([:])

    func part(of prepared: PreparedTransaction, _ tables: TableView, _ layout: KeyLayout)
        throws(RecordStoreError) -> PreparedPart
    {
        if let part = parts.withLock({ $0[prepared] }) { return part }
        let row = layout.transaction(.prepared, prepared.id)
        guard let raw = try tables.value(for: row) else {
            throw .inconsistent("prepared transaction \(prepared.id) has no row")
        }
        let part = try TransactionValue.decode(raw, under: row, PreparedPart.init(decoding:))
        parts.withLock { $0[prepared] = part }
        return part
    }

    func keep(only prepared: [PreparedTransaction]) {
        parts.withLock { parts in
            guard !parts.isEmpty else { return }
            let kept = Set(prepared)
            parts = parts.filter { kept.contains($0.key) }
        }
    }
}

extension ShardView {
    /// The versions of one key that `revision(of:committedAt:)` examines.
    private static let versionsSearchedMax = 10_000

    func decision(_ id: TransactionID) throws(RecordStoreError) -> TransactionDecision? {
        let row = layout.transaction(.decision, id)
        guard let raw = try tables.value(for: row) else { return nil }
        return try TransactionValue.decode(raw, under: row, TransactionDecision.init(decoding:))
    }

    /// `Revision.none` if the version is no longer kept. All replicas give the same result.
    func revision(of key: Bytes, committedAt time: UInt64) throws(RecordStoreError) -> Revision {
        if let live = try newest(key)?.record, live.timestamp.microseconds == time {
            return live.modRevision
        }
        let floor = try TableFloor(tables, layout.history(of: key))
        var last = revision
        for _ in 0..<Self.versionsSearchedMax {
            guard let version = try superseded(key, atOrBelow: last, .max, floor),
                version.modRevision > historyFloor,
                version.timestamp.microseconds >= time
            else { break }
            if version.timestamp.microseconds == time { return version.modRevision }
            last = Revision(version.modRevision.rawValue - 1)
        }
        return .none
    }
}
