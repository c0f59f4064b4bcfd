import FHIRSearch
import Primitives
import RecordModel

/// How long a service keeps one kind of record that it has finished with (docs/reference/nhs-retention.md).
package struct RetentionRule: Sendable {
    /// For the log.
    let name: String
    /// Hexadecimal digits follow it in a key.
    let prefix: Bytes
    let hasUppercaseDigits: Bool
    let seconds: Int64
    /// nil applies it in the base of every service.
    let owner: RecordOwner?
    private let expired: @Sendable (Record, _ milliseconds: Int64) -> [Bytes]

    /// - Parameter expired: gets a record that was written at least `seconds` ago, and the time. It returns the keys to
    ///   remove, the record's own first, or none to keep it.
    package init(
        _ name: String, under prefix: Bytes, hasUppercaseDigits: Bool, seconds: Int64,
        of owner: RecordOwner? = nil, expired: @escaping @Sendable (Record, Int64) -> [Bytes]
    ) {
        (self.name, self.prefix, self.hasUppercaseDigits) = (name, prefix, hasUppercaseDigits)
        (self.seconds, self.owner, self.expired) = (seconds, owner, expired)
    }

    /// For the records of `Database.notes`.
    package static func notes(secondsMax: Int64 = .max) -> RetentionRule {
        RetentionRule(
            "notes", under: RetentionRecords.notePrefix, hasUppercaseDigits: true,
            seconds: min(NoteCall.lifeSeconds, secondsMax)
        ) { record, _ in [record.key] }
    }

    /// For `ErasureNote`s, which followers need for as long as they may be behind.
    static let erasureNotes = RetentionRule(
        "notes of erasures", under: RetentionRecords.erasurePrefix, hasUppercaseDigits: true,
        seconds: 14 * 86_400
    ) { record, _ in [record.key] }

    /// The removal of notes is neither audited nor logged, and does not wait for the release of a restored cluster.
    var isOfNotes: Bool { RetentionRecords.isShortLived(prefix) }

    func expiredKeys(of record: Record, atMicroseconds now: UInt64) -> [Bytes] {
        let age: Int64 = Int64(clamping: now) - Int64(clamping: record.timestamp.microseconds)
        return age / 1_000_000 >= seconds ? expired(record, Int64(now / 1_000)) : []
    }
}
