import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// `AuditEvent/$log`: the audit log's entries about one person, newest first.
    func auditLog(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["patient", "date", "_count", "_page"])
        let items = try call.queryItems()
        let (paging, asked) = (try Paging(items, limits), try auditedPatient(items))
        guard let audit else {
            throw FHIRFailure(400, .notSupported, "This server keeps no audit log")
        }
        guard paging.count > 0 else { throw FHIRFailure(400, .value, "_count must be 1 or more") }
        var filter = AuditFilter()
        filter.kinds = [.read, .write, .denied]
        for item in items where item.name == "date" { try narrow(&filter, to: item.value) }
        let end = try paging.token.map(Self.position)
        if let end { filter.until = min(filter.until ?? end.time.next, end.time.next) }
        let isForPatient: Bool = !access.grant.readsAuditLog && !access.grant.isUnrestricted
        let patient: String = isForPatient ? access.grant.patient ?? asked : asked
        var subject = try await auditSubject(patient, withKeys: false, audit)
        guard subject.ids.contains(where: { $0.name == db.settings.mount && $1.contains(asked) })
        else {
            var failure = FHIRFailure.insufficientScope(
                "A patient/ scope reads only its own patient's audit events")
            failure.deniedResource = "Patient/\(asked)"
            throw failure
        }
        audit.note(patients: [patient])
        func search(atAnyTime: Bool = false) async throws(FHIRFailure) -> LoggedEntries {
            var filter = atAnyTime ? AuditFilter() : filter
            filter.patient = subject
            return try await audit.gatekeeper.entries(
                matching: filter, before: end, limit: paging.count + 1
            )
            .mapError { FHIRFailure($0) }.get()
        }
        var found = try await search()
        let whole: AuditSurvey =
            filter.since ?? filter.until == nil
            ? found.survey : try await search(atAnyTime: true).survey
        func withFormerPatients(_ present: AuditSubject) -> AuditSubject {
            var all: AuditSubject = whole.addingFormerPatients(to: present)
            guard !all.formerIDs.isEmpty else { return all }
            all.warnings.append(
                "A Patient that may be another person had the NHS number until it was changed. Its later events are left out"
            )
            // The number may have been on that Patient in error.
            if isForPatient { all.formerIDs = [:] }
            return all
        }
        if whole.hasFormerPatients {
            subject = withFormerPatients(subject)
            found = try await search()
        }
        if found.survey.needsKeys {
            subject = found.survey.addingKeys(
                to: withFormerPatients(try await auditSubject(patient, withKeys: true, audit)))
            found = try await search()
        }
        if subject.isUnheld, !whole.hasFormerPatients, found.entries.isEmpty {
            subject.warnings.append(AuditSubject.unheldWarning)
        }
        if found.entries.isEmpty, (9...11).contains(patient.count), patient.allSatisfy(\.isNumber),
            !NHSNumber.isValid(patient)
        {
            subject.warnings.append("'patient' is not a valid NHS number, and was taken as an id")
        }
        let directory = await db.directoryForReport()
        let report = AuditEventReport(
            subject: subject, patient: patient, mount: db.settings.mount,
            root: FHIRBase.root(of: call.request.base, mount: db.settings.mount),
            patientGrant: isForPatient ? access.grant : nil,
            isRestricted: isForPatient ? try await isRestricted(patient) : false,
            directory: directory)
        // Reading the log is recorded even where other reads are not.
        if !audit.admission.auditsReads, audit.admission.actor != nil {
            let event = FHIRAuditEvent(
                interaction: FHIRInteraction.auditLog.rawValue, isWrite: false, isDenied: false,
                outcome: .done, resources: [], patients: [patient])
            if let denial = await audit.gatekeeper.record(event, audit.admission) {
                throw FHIRFailure(denial)
            }
        }
        let shown = found.entries.prefix(paging.count)
        let next: String? = found.entries.count > shown.count ? shown.last.map(Self.token) : nil
        var bundle = JSONObject(["resourceType": "Bundle", "type": "searchset"])
        bundle["link"] = paging.links(
            "\(call.request.base)/AuditEvent/$log",
            items.filter { !Paging.names.contains($0.name) },
            next: next)
        var entries: [JSONValue] = shown.map {
            ["resource": report.event($0), "search": ["mode": "match"]]
        }
        entries += report.gaps(in: found).map { Self.outcomeEntry($0, .incomplete) }
        if let restored = subject.restored, filter.since.map({ $0 < restored }) ?? true {
            entries.append(
                Self.outcomeEntry(
                    "The records were restored from a backup at \(restored). Earlier events are in the audit log of the backup's source. An auditor can list them",
                    .incomplete))
        }
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        return FHIRAnswer(status: 200, body: .object(bundle))
    }

    /// The services' bases share the registry's patients. Any other base is a tenant's, and stands alone.
    private func auditSubject(_ id: String, withKeys: Bool, _ audit: RequestAudit)
        async throws(FHIRFailure) -> AuditSubject
    {
        let related: Set<String> =
            db.services.isEmpty
            ? [db.settings.mount] : Set(db.settings.serviceBases.values)
        return try await audit.gatekeeper.subject(
            id, related: related, withKeys: withKeys, audit.admission
        )
        .mapError { FHIRFailure($0) }.get()
    }

    private func isRestricted(_ id: String) async throws(FHIRFailure) -> Bool {
        guard audit?.admission.policy == .enforced else { return false }
        return try await db.isRestricted(patient: id)
    }

    /// The Patient's id or NHS number, which a patient's token may leave out.
    private func auditedPatient(_ items: [QueryItem]) throws(FHIRFailure) -> String {
        let grant = access.grant
        let given: [String] = items.filter { $0.name == "patient" }.map {
            $0.value.hasPrefix("Patient/") ? String($0.value.dropFirst(8)) : $0.value
        }
        guard given.count <= 1, let id = given.first ?? grant.patient, ResourceID.isValid(id) else {
            throw FHIRFailure(
                400, .value, "$log takes the id or NHS number of one Patient as 'patient'")
        }
        return id
    }

    private func narrow(_ filter: inout AuditFilter, to value: String) throws(FHIRFailure) {
        let prefix: String = ["ge", "gt", "le", "lt", "eq"].first(where: value.hasPrefix) ?? ""
        guard
            let dates = DateInterval(
                value.dropFirst(prefix.count), form: .search, zone: settings.zone)
        else {
            throw FHIRFailure(
                400, .value, "'date' is a date or time, after one of ge, gt, le, lt and eq")
        }
        let (lower, upper) = (
            UTCTime(microseconds: UInt64(clamping: dates.lower)),
            UTCTime(microseconds: UInt64(clamping: dates.upper))
        )
        if !["le", "lt"].contains(prefix) {
            filter.since = max(filter.since ?? lower, prefix == "gt" ? upper : lower)
        }
        if !["ge", "gt"].contains(prefix) {
            filter.until = min(filter.until ?? upper, prefix == "lt" ? lower : upper)
        }
    }

    private static func token(_ last: LoggedEntry) -> String {
        "\(last.position.time.microseconds).\(last.position.id)"
    }

    private static func position(_ token: String) throws(FHIRFailure) -> LoggedEntry.Position {
        let parts = token.split(separator: ".")
        guard parts.count == 2, let time = UInt64(parts[0]), time < UTCTime.microsecondsMax else {
            throw FHIRFailure(400, .value, "_page is not from a link of $log")
        }
        return LoggedEntry.Position(time: UTCTime(microseconds: time), id: String(parts[1]))
    }
}

extension UTCTime {
    fileprivate var next: UTCTime { adding(microseconds: 1) }
}
