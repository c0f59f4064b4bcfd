import FHIRCore
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel

/// How long the NHS's services keep what they have finished with (docs/reference/nhs-retention.md).
package struct ServiceRetention: Sendable {
    package enum Kind: CaseIterable, Sendable {
        case notes, receipts, prescriptions

        var prefix: Bytes {
            switch self {
            case .notes: RetentionRecords.notePrefix
            case .receipts: ReplayedRecords.receiptPrefix
            case .prescriptions: Bytes("Task/eps-".utf8)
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
    func expiredKeys(of record: Record, _ kind: Kind, atMicroseconds now: UInt64) -> [Bytes] {
        let age: Int64 = Int64(clamping: now) - Int64(clamping: record.timestamp.microseconds)
        guard let seconds = seconds(of: kind), age / 1_000_000 >= seconds else { return [] }
        if kind == .notes { return [record.key] }
        guard record.matchesChecksum, let json = try? JSONParser.parse(record.value) else {
            return []
        }
        if kind == .receipts {
            guard let digest = json["digest"]?.string else { return [] }
            // Such a receipt is of no request: it keeps a summary's UUID from being used twice.
            let isFirstUse: Bool =
                json["id"]?.string?.hasPrefix("scr-") == true
                && record.key == kind.prefix + digest.utf8
            return isFirstUse ? [] : [record.key]
        }
        guard let prescription = Prescription(task: json),
            ResourceKey(record.key)?.id == prescription.id.taskID,
            let end = prescription.finishTime(at: Int64(now / 1_000)),
            (Int64(now / 1_000) - end) / 1_000 >= seconds
        else { return [] }
        let messages = Set(prescription.steps.compactMap { $0.request?.bundle })
        return [record.key] + messages.sorted().map { KeptResource.key("Bundle", $0) }
    }
}
