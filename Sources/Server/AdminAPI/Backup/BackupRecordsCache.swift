import AccessControl
import Primitives
import RecordModel
import StoreAPI

/// This member's backup records, for a loop that needs them in every round. They name every group and hold a key, so
/// they are decoded again only after a notification of `Store.changes`. An audit block causes none.
///
/// A notification follows its change, so the loop must run another round once the count has risen.
struct BackupRecordsCache {
    private var last: (changes: UInt64, records: BackupRecords)?

    mutating func read(from store: any Store) async throws -> BackupRecords {
        let changes: UInt64 = store.changes.count
        if let last, last.changes == changes, store.isTrusted(.system) { return last.records }
        let records: BackupRecords = try await BackupRecords.read(.serializable, store, .system)
        // While backups are disabled, the loops rest by the revision, which an older copy would not match.
        last = records.settings == nil ? nil : (changes: changes, records: records)
        return records
    }
}
