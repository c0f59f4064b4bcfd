import FHIRSearch
import Primitives
import RecordModel
import RecoveryAnalysis
import RecoveryRepository

/// The holds that a revert placed after the restore point, and that no trusted write has ended.
///
/// A replay repeats the protecting write, and then its revert. So each of these takes the revision that placed it, which no
/// replay lifts.
struct CarriedHolds {
    private let exclusions: Exclusions
    /// By hold, in the order of time: the placing revision and the value, or nothing for a deletion.
    private let changes: ExternalSorter

    init(excluding exclusions: Exclusions, scratch: String) {
        (self.exclusions, changes) = (exclusions, ExternalSorter(scratch: scratch))
    }

    /// - Returns: whether the transaction places or ends a hold.
    func note(_ transaction: ArchivedTransaction) throws -> Bool {
        guard !exclusions.excludes(transaction) else {
            return false
        }
        let before = changes.count
        for change in transaction.changes
        where RecoveryHold(key: change.after.key, value: []) != nil {
            var entry = ByteWriter()
            if let record = change.after.content {
                entry.write(transaction.revision.rawValue)
                entry.writeLengthPrefixed(record.value)
            } else if !transaction.isTrusted {
                continue
            }
            try changes.add(
                key: LaterHolds.place(transaction.keyspace, change.after.key)[...],
                value: entry.bytes[...])
        }
        return changes.count > before
    }

    func forEach(_ body: (KeyspaceID, RecoveryHold) throws -> Void) throws {
        let cursor = try changes.cursor()
        var next = try cursor.next()
        while let (place, entry) = next {
            next = try cursor.next()
            guard next?.key != place, !entry.isEmpty else { continue }
            var reader = ByteReader(entry)
            let revision = Revision(try reader.read(Int64.self, "revision"))
            var (group, hold) = try LaterHolds.decode(place, reader.readLengthPrefixed("value"))
            hold.revision = revision
            if !exclusions.excludes(actor: hold.actor, at: hold.time) { try body(group, hold) }
        }
    }
}
