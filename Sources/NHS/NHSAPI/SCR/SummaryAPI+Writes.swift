import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRServer
import JSON
import NHSRecords
import NHSStore

extension SummaryAPI {
    func upload(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        let confirmation: String? = try request.confirmation()
        // Only a person can know that PDS is wrong.
        if confirmation != nil { try Self.authorize(request, [.writer]) }
        return { store, bytes in
            let summary = try Summary(submitted: JSONValue(body: bytes, .notWellFormed))
            let number = summary.nhsNumber
            // A UUID is used once. Otherwise a late upload could name an old summary whose UUID is the latest again.
            let firstUse = try Receipt(
                identity: ["scr-summary", number, summary.id.lowercased()], content: [])
            let write = try SummaryWrite(request, number: number, body: summary.bundle)
            var checked: SummaryRecord?
            try await write.applyOnce(to: store, decidesWithoutWriting: true) {
                let hints = ReadHints(patient: number)
                let (record, isDuplicate) = try await store.read(hints: hints) { view in
                    (
                        try SummaryRecord(number: number, forUpload: true, in: view),
                        try firstUse.outcome(in: view) != nil
                    )
                }
                var changes = try record.storing(
                    summary, isDuplicate: isDuplicate, date: Moment.instant(microseconds: store.now)
                )
                if record.doubt(about: summary, store) == .mismatch {
                    if let confirmation {
                        store.noteConfirmation(reason: confirmation)
                    } else if refusesMismatch {
                        throw ServiceError(
                            .invalidValue,
                            "\(PatientDoubt.mismatch.text(about: "the summary")). This server refuses that (scr-refuse patient-mismatch). \(PatientDoubt.advice)"
                        )
                    }
                }
                checked = record
                let id = SummarySubject.resourceID(number)
                firstUse.add(to: &changes, id: id)
                return (changes, id)
            }
            // A repeated request has read nothing, and must succeed even if this read fails.
            if checked == nil {
                checked = try? await store.read { try SummaryRecord(number: number, in: $0) }
            }
            return Self.created(
                "SCR successfully uploaded",
                warning: checked?.doubt(about: summary, store)?.text(about: "the summary"))
        }
    }

    /// Its writes have no conditions, so an opt-out never loses to an upload. The named number's goes last with the
    /// receipt, so a repeated request completes the others.
    func setPermission(_ request: FacadeRequest) throws -> FacadeOperation.Handler {
        { store, bytes in
            let body = try JSONValue(body: bytes, .notWellFormed)
            let (number, permission) = try SummaryPermission.requested(in: body)
            var warning: String?
            try await SummaryWrite(request, number: number, body: body).applyOnce(to: store) {
                let date = Moment.instant(microseconds: store.now)
                do { try await Self.spread(permission, from: number, date: date, store) } catch let
                    failure as FHIRFailure where permission == .no
                {
                    warning =
                        "The opt-out is in force, but could not be copied to any NHS numbers that are merged with this one. Send it again with a new X-Request-ID. Cause: \(failure.diagnostics)"
                }
                return (
                    try Self.storing(permission.consent(of: number, date: date), under: number),
                    SummarySubject.resourceID(number)
                )
            }
            return Self.created("Permission successfully updated", warning: warning)
        }
    }

    /// One commit for each of the patient's other numbers.
    private static func spread(
        _ permission: SummaryPermission, from number: String, date: String, _ store: ResourceStore
    ) async throws {
        guard let numbers = try await store.patient(number).identity?.numbers, numbers.count > 1
        else {
            return
        }
        let consents = try await store.read {
            try SummaryRecord.spreading(permission, from: number, to: numbers, date: date, in: $0)
        }
        for (other, consent) in consents {
            _ = try await store.transact { try await store.commit(storing(consent, under: other)) }
        }
    }

    private static func storing(_ consent: JSONValue, under number: String) throws
        -> ResourceStore.Changes
    {
        var changes = ResourceStore.Changes()
        try changes.put(
            consent, type: "Consent", id: SummarySubject.resourceID(number), method: "PUT")
        return changes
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

    private static func created(_ text: String, warning: String? = nil) -> FacadeResponse {
        let issue: JSONValue = [
            "severity": "information", "code": "informational", "details": ["text": .string(text)],
        ]
        var issues = [issue]
        if let warning {
            issues.append([
                "severity": "warning", "code": "incomplete", "details": ["text": .string(warning)],
            ])
        }
        return FacadeResponse(201, ["resourceType": "OperationOutcome", "issue": .array(issues)])
    }
}
