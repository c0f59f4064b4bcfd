import FHIRCore
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// How long the NHS's services keep what they have finished with (docs/reference/nhs-retention.md).
package struct ServiceRetention: Sendable {
    package enum Kind: CaseIterable, Sendable {
        case notes, receipts, prescriptions

        func prefix(_ rules: any RetentionRules) -> Bytes {
            switch self {
            case .notes: RetentionRecords.notePrefix
            case .receipts: ReplayedRecords.receiptPrefix
            case .prescriptions: Bytes(rules.prescriptionPrefix.utf8)
            }
        }
    }

    private let prescriptions, receipts: Int64?

    /// In seconds; nil keeps them.
    package init(prescriptions: Int64? = nil, receipts: Int64? = nil) {
        (self.prescriptions, self.receipts) = (prescriptions, receipts)
    }

    func seconds(of kind: Kind) -> Int64? {
        switch kind {
        case .notes: min(NoteCall.lifeSeconds, receipts ?? .max)
        case .receipts: receipts
        case .prescriptions: prescriptions
        }
    }

    /// The keys to remove, the record's own first; none if it is kept. A damaged record is kept for its repair.
    func expiredKeys(
        of record: Record, _ kind: Kind, atMicroseconds now: UInt64, _ rules: any RetentionRules
    ) -> [Bytes] {
        let age: Int64 = Int64(clamping: now) - Int64(clamping: record.timestamp.microseconds)
        guard let seconds = seconds(of: kind), age / 1_000_000 >= seconds else { return [] }
        if kind == .notes { return [record.key] }
        guard record.matchesChecksum, let json = try? JSONParser.parse(record.value) else {
            return []
        }
        if kind == .receipts {
            guard json["digest"]?.string != nil else { return [] }
            return rules.isPermanent(receipt: json, under: record.key) ? [] : [record.key]
        }
        let milliseconds = Int64(now / 1_000)
        guard
            let end = rules.finish(
                ofPrescription: json, under: record.key, atMilliseconds: milliseconds),
            (milliseconds - end.time) / 1_000 >= seconds
        else { return [] }
        return [record.key] + end.messages
    }
}
