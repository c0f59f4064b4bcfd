import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel

/// Which of the services' records have expired (docs/reference/nhs-retention.md).
package enum NHSRetention {
    /// In seconds; nil keeps them.
    package static func rules(prescriptions: Int64?, receipts: Int64?) -> [RetentionRule] {
        var rules: [RetentionRule] = [.notes(secondsMax: receipts ?? .max)]
        if let receipts {
            rules.append(
                RetentionRule(
                    "receipts", under: ReplayedRecords.receiptPrefix, hasUppercaseDigits: false,
                    seconds: receipts
                ) { record, _ in mayExpire(receipt: record) ? [record.key] : [] })
        }
        if let prescriptions {
            rules.append(
                RetentionRule(
                    "prescriptions", under: Bytes(NHSService.prescriptionPrefix.utf8),
                    hasUppercaseDigits: true, seconds: prescriptions, of: NHSService.eps
                ) { record, now in
                    guard let task = content(of: record),
                        let end = finish(of: task, under: record.key, atMilliseconds: now),
                        (now - end.time) / 1_000 >= prescriptions
                    else { return [] }
                    return [record.key] + end.messages
                })
        }
        return rules
    }

    /// When a prescription finished, in milliseconds since 1970, and the keys of its messages.
    ///
    /// - Returns: nil if it has not finished, or the Task is not the prescription that its key names.
    package static func finish(of task: JSONValue, under key: Bytes, atMilliseconds now: Int64)
        -> (time: Int64, messages: [Bytes])?
    {
        let found: (id: PrescriptionID, steps: [Prescription.Step], end: Int64?)? =
            Prescription(task: task).map { ($0.id, $0.steps, $0.finishTime(at: now)) }
            ?? EarlyCancellations(task: task).map {
                ($0.id, $0.entries.map(\.step), $0.finishTime(at: now))
            }
        guard let found, ResourceKey(key)?.id == found.id.taskID, let end = found.end else {
            return nil
        }
        let messages = Set(found.steps.compactMap { $0.request?.bundle })
        return (end, messages.sorted().map { KeptResource.key("Bundle", $0) })
    }

    private static func mayExpire(receipt record: Record) -> Bool {
        guard let receipt = content(of: record), let digest = receipt["digest"]?.string else {
            return false
        }
        // Such a receipt is of no request: it keeps a summary's UUID from being used twice.
        return receipt["id"]?.string?.hasPrefix("scr-") != true
            || record.key != ReplayedRecords.receiptPrefix + digest.utf8
    }

    /// nil for a damaged record, which is kept for its repair.
    private static func content(of record: Record) -> JSONValue? {
        record.matchesChecksum ? try? JSONParser.parse(record.value) : nil
    }
}
