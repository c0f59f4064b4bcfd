import FHIRCore
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords

extension SummaryAPI {
    func upload(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        { store, bytes in
            let summary = try Summary(submitted: JSONValue(body: bytes, .notWellFormed))
            let number = summary.nhsNumber
            // A UUID is used once. Otherwise a late upload could name an old summary whose UUID is the latest again.
            let firstUse = try Receipt(
                identity: ["scr-summary", number, summary.id.lowercased()], content: [])
            let write = try SummaryWrite(request, number: number, body: summary.bundle)
            try await write.applyOnce(to: store) {
                let (record, isSplit, isDuplicate) = try await store.read { view in
                    let record = try SummaryRecord(number: number, in: view)
                    return (
                        record, try record.isSplit(in: view), try firstUse.outcome(in: view) != nil
                    )
                }
                try summary.admit(
                    latest: record.latest()?.id, permission: record.permission(),
                    isDuplicate: isDuplicate)
                var changes = try record.storing(
                    summary, date: Moment.instant(microseconds: store.now), isSplit: isSplit)
                let id = SummarySubject.resourceID(number)
                firstUse.add(to: &changes, id: id)
                return (changes, id)
            }
            return Self.created("SCR successfully uploaded")
        }
    }

    /// It depends on nothing that is stored, so a withdrawal never loses to an upload.
    func setPermission(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        { store, bytes in
            let body = try JSONValue(body: bytes, .notWellFormed)
            let (number, permission) = try SummaryPermission.requested(in: body)
            try await SummaryWrite(request, number: number, body: body).applyOnce(to: store) {
                let consent = permission.consent(
                    of: number, date: Moment.instant(microseconds: store.now))
                var changes = ResourceStore.Changes()
                let id = SummarySubject.resourceID(number)
                try changes.put(consent, type: "Consent", id: id, method: "PUT")
                return (changes, id)
            }
            return Self.created("Permission successfully updated")
        }
    }

    func alert(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        { store, bytes in
            let alert = try PrivacyAlert(submitted: JSONValue(body: bytes, .notWellFormed))
            try await SummaryWrite(request, number: alert.nhsNumber, body: alert.resource)
                .applyOnce(to: store) {
                    var changes = ResourceStore.Changes()
                    let id = store.newID(prefix: "scr-", for: alert.nhsNumber)
                    try changes.create(alert.resource, type: "AuditEvent", id: id)
                    return (changes, id)
                }
            return Self.created("Alert successfully recorded")
        }
    }

    private static func created(_ text: String) -> FacadeResponse {
        let issue: JSONValue = [
            "severity": "information", "code": "informational", "details": ["text": .string(text)],
        ]
        return FacadeResponse(201, ["resourceType": "OperationOutcome", "issue": [issue]])
    }
}
