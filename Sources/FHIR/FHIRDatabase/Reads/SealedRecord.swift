import Primitives
import RecordModel

/// A version that the caller may see. Its content leaves only through `disclose`, with its audit entry (decision 0050).
package struct SealedRecord: Sendable {
    private let record: Record
    private let audit: RequestAudit?

    init(_ record: Record, for db: Database) { (self.record, audit) = (record, db.audit) }

    package var key: Bytes { record.key }
    package var version: Revision { record.modRevision }
    package var byteCount: Int { record.value.count }

    /// Notes the read for the audit log, which may parse the record.
    package func disclose() -> Record {
        audit?.noteRead(record)
        return record
    }
}
