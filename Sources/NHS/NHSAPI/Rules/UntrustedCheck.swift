import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import NHSRecords
import Primitives
import RecordModel

/// The checks, besides those of `Commit`, of a transaction that an attacker could have put into the archive.
struct UntrustedCheck {
    let db: Database

    func objection(to transaction: ReplayedTransaction) async throws -> String? {
        for change in transaction.changes {
            do { try await check(change, of: transaction) } catch let error as ServiceError {
                return "\(change.name) is untrusted: \(error.diagnostics)"
            }
        }
        return nil
    }

    private func check(_ change: ReplayedTransaction.Change, of transaction: ReplayedTransaction)
        async throws
    {
        let (before, after) = (change.before?.parsedContent, change.after.parsedContent)
        guard let key = ResourceKey(change.key) else {
            return try ArchivedChange.require(
                change.key.starts(with: ReplayedRecords.receiptPrefix)
                    && after?["digest"]?.string != nil
                    && change.after.content?.terms == [],
                "It is neither a resource nor a receipt")
        }
        let archived = ArchivedChange(
            id: key.id, before: before.map(JSONValue.object), after: after.map(JSONValue.object))
        let services = db.services.owners
        let isSummary: Bool = services.contains(NHSService.scr) && key.id.hasPrefix("scr-")
        switch key.type {
        case "Subscription":
            try ArchivedChange.require(
                after == nil
                    || after?["status"] == "off"
                        && archived.keepsAll(but: ["status", "error", "meta"]),
                "A Subscription can only be deleted or switched off")
        case "Patient" where services.contains(NHSService.pds):
            try archived.checkPatient(at: Int64(transaction.time.microseconds))
        case "Task" where services.contains(NHSService.eps) && key.id.hasPrefix("eps-"):
            try archived.checkPrescription(zone: db.zone) { id in
                transaction.changes.first {
                    $0.name == "Bundle/\(id)" && $0.before?.content == nil
                }?
                .after.parsedContent.map(JSONValue.object)
            }
        case "Bundle" where services.contains(NHSService.eps):
            guard let before else { return }
            try ArchivedChange.require(
                try await !db.withView { try NHSService.eps.owns(Filing(before), in: $0) },
                "EPS never changes a prescription's message")
        case "DocumentReference" where isSummary:
            let consent = try await db.lastVersion(of: KeptResource.key("Consent", key.id))
            try archived.checkSummary(under: consent?.parsedContent.map(JSONValue.object))
        case "Consent" where isSummary: try archived.checkPermission()
        case "AuditEvent" where isSummary: try archived.checkAlert()
        case "DocumentReference" where services.contains(NHSService.nrl):
            try archived.checkPointer()
        default: break
        }
    }
}
