import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import FHIRValidation
import JSON
import Primitives
import RecordModel

extension FHIRService {
    /// `AuditEvent/$log`: the audit log's entries about one patient of this base, newest first.
    func auditLog(_ call: OperationCall) async throws -> FHIRAnswer {
        try call.allow(only: ["patient", "date", "_count", "_page"])
        let items = try call.queryItems()
        let (paging, patient) = (try Paging(items, limits), try auditedPatient(items))
        guard let audit else {
            throw FHIRFailure(400, .notSupported, "This server keeps no audit log")
        }
        guard paging.count > 0 else { throw FHIRFailure(400, .value, "_count must be 1 or more") }
        audit.note(patients: [patient])
        var filter = AuditFilter()
        (filter.patient, filter.kinds) = (patient, [.read, .write, .denied])
        for item in items where item.name == "date" { try narrow(&filter, to: item.value) }
        let end = try paging.token.map(Self.position)
        if let end { filter.until = min(filter.until ?? end.time.next, end.time.next) }
        let found = try await audit.gatekeeper.entries(
            matching: filter, before: end, limit: paging.count + 1
        )
        .mapError { FHIRFailure($0) }.get()
        // Reading the log is recorded even where other reads are not.
        if !audit.admission.auditsReads, audit.admission.actor != nil {
            let event = FHIRAuditEvent(
                interaction: FHIRInteraction.auditLog.rawValue, isWrite: false, isDenied: false,
                status: 200,
                resources: [], patients: [patient])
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
        let isForPatient: Bool = !access.grant.readsAuditLog && !access.grant.isUnrestricted
        var entries: [JSONValue] = shown.map {
            [
                "resource": $0.auditEvent(about: patient, isForPatient: isForPatient),
                "search": ["mode": "match"],
            ]
        }
        // In PDS the id is the number. Elsewhere the number matches only requests that named it, such as this one.
        let ownKey = KeyRange.key(Bytes("Patient/\(patient)".utf8))
        if !isForPatient, NHSNumber.isValid(patient),
            !shown.contains(where: { $0.entry.keys.contains(ownKey) })
        {
            entries.append(
                Self.outcomeEntry(
                    "'patient' is a Patient's id, and this looks like an NHS number. Search with the id of the Patient that has it",
                    .incomplete))
        }
        if found.isTrimmed {
            entries.append(
                Self.outcomeEntry(
                    "Older events may be missing: the server has removed the oldest part of its audit log",
                    .incomplete))
        }
        if !entries.isEmpty { bundle["entry"] = .array(entries) }
        return FHIRAnswer(status: 200, body: .object(bundle))
    }

    /// The Patient's id, which a patient's token may leave out.
    private func auditedPatient(_ items: [QueryItem]) throws(FHIRFailure) -> String {
        let grant = access.grant
        let given: [String] = items.filter { $0.name == "patient" }.map {
            $0.value.hasPrefix("Patient/") ? String($0.value.dropFirst(8)) : $0.value
        }
        guard given.count <= 1, let id = given.first ?? grant.patient, ResourceID.isValid(id) else {
            throw FHIRFailure(400, .value, "$log takes the id of one Patient as 'patient'")
        }
        guard grant.isUnrestricted || grant.readsAuditLog || id == grant.patient else {
            var failure = FHIRFailure.insufficientScope(
                "A patient/ scope reads only its own patient's audit events")
            failure.deniedResource = "Patient/\(id)"
            throw failure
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

extension LoggedEntry {
    /// R4's AuditEvent. It names no other patient, and lists resources only if the entry has none.
    ///
    /// - Parameter isForPatient: leave out network addresses, and resources, which the scopes may hide.
    fileprivate func auditEvent(about patient: String, isForPatient: Bool) -> JSONValue {
        func coding(_ system: String, _ code: String) -> JSONValue {
            ["system": .string(system), "code": .string(code)]
        }
        let terminology = "http://terminology.hl7.org/CodeSystem/"
        let name: String =
            entry.operation.hasPrefix("FHIR/") ? String(entry.operation.dropFirst(5)) : ""
        let interaction: FHIRInteraction? = FHIRInteraction(rawValue: name)
        let isRESTful: Bool =
            interaction.map {
                !name.hasPrefix("$") && ![.bundle, .smartConfiguration].contains($0)
            } ?? false
        var subtypes: [JSONValue] =
            isRESTful ? [coding("http://hl7.org/fhir/restful-interaction", name)] : []
        if !entry.operation.isEmpty {
            subtypes.append(coding("urn:spine:audit-operation", entry.operation))
        }

        var agent = JSONObject(["requestor": true])
        if !entry.actor.isEmpty { agent["who"] = ["identifier": ["value": .string(entry.actor)]] }
        if !isForPatient, !entry.address.isEmpty {
            agent["network"] = ["address": .string(entry.address)]
        }

        var entities: [JSONValue] = [
            [
                "what": ["reference": .string("Patient/\(patient)")],
                "type": coding(terminology + "audit-entity-type", "1"),
                "role": coding(terminology + "object-role", "1"),
            ]
        ]
        if !isForPatient, entry.patients == [patient] {
            for range in entry.keys where range.end == .single {
                guard let key = ResourceKey(range.lower), key.type != "Patient" else { continue }
                entities.append(["what": ["reference": .string("\(key.type)/\(key.id)")]])
            }
        }

        var event = JSONObject([
            "resourceType": "AuditEvent", "id": .string(position.id),
            "type": coding(terminology + "audit-event-type", "rest"),
        ])
        if !subtypes.isEmpty { event["subtype"] = .array(subtypes) }
        if entry.kind != .denied {
            let action: String =
                entry.kind == .read
                ? "R" : interaction == .create ? "C" : interaction == .delete ? "D" : "U"
            event["action"] = .string(action)
        }
        event["recorded"] = .string(entry.time.description)
        if let outcome { event["outcome"] = .string(outcome) }
        if !entry.outcome.isEmpty { event["outcomeDesc"] = .string(entry.outcome) }
        event["agent"] = [.object(agent)]
        event["source"] = [
            "observer": ["identifier": ["value": .string(String(member, radix: 16))]]
        ]
        event["entity"] = .array(entities)
        return .object(event)
    }

    /// A key-value read is recorded before it runs, and has none.
    private var outcome: String? {
        guard entry.kind != .denied else { return "4" }
        guard let status = Int(entry.outcome) else {
            return entry.outcome.isEmpty ? nil : entry.outcome == "ok" ? "0" : "4"
        }
        return status < 400 ? "0" : status < 500 ? "4" : "8"
    }
}
