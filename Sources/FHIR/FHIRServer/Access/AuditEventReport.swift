import AccessModel
import FHIRCore
import FHIRDatabase
import FHIRSearch
import JSON
import Primitives
import RecordModel

/// Shows entries of the audit log as R4's AuditEvents about one patient, with nothing of other patients.
struct AuditEventReport {
    private static let terminology = "http://terminology.hl7.org/CodeSystem/"

    var subject: AuditSubject
    /// The id in the base of the request, which is `mount`.
    var patient: String
    var mount: String
    /// The URL below which the bases are.
    var root: String
    /// Of a patient's app, which gets no network addresses, and only the resources of types that it may read.
    var patientGrant: SMARTGrant?
    /// Names, organisations and the services' ids would show where a restricted patient lives.
    var isRestricted: Bool
    var directory: any OrganisationNames

    /// Why the report may be incomplete.
    func gaps(in found: LoggedEntries) -> [String] {
        var gaps: [String] = (subject.failures + subject.warnings).map {
            "Events may be missing. \($0)"
        }
        if patientGrant != nil, !gaps.isEmpty {
            gaps = ["Events may be missing: not all of the patient's records could be looked up"]
        }
        gaps += found.gaps.map {
            "Events may be missing: the audit log has a gap from \($0.from) until \($0.until)"
        }
        if found.survey.unresolved > 0 {
            gaps.append(
                "Events may be missing: the patients of some requests could not be worked out")
        }
        if isRestricted {
            gaps.append(
                "The record is restricted, so callers and resources are withheld. An auditor can list them"
            )
        }
        if found.isTrimmed {
            gaps.append(
                "Older events may be missing: the server has removed the oldest part of its audit log"
            )
        }
        return gaps
    }

    func event(_ logged: LoggedEntry) -> JSONValue {
        let entry = subject.redacting(logged.entry)
        let detail = AuditDetail(of: entry)
        var event = JSONObject([
            "resourceType": "AuditEvent", "id": .string(logged.position.id),
            "type": Self.coding(Self.terminology + "audit-event-type", "rest"),
        ])
        event["subtype"] = Self.list(Self.subtypes(of: entry.operation))
        if entry.kind != .denied { event["action"] = .string(Self.action(of: entry)) }
        event["recorded"] = .string(entry.time.description)
        event["outcome"] = Self.outcome(of: entry).map(JSONValue.string)
        if !entry.outcome.isEmpty { event["outcomeDesc"] = .string(entry.outcome) }
        event["purposeOfEvent"] = Self.list(purposes(detail))
        event["agent"] = isRestricted ? [["requestor": true]] : .array(agents(of: entry, detail))
        event["source"] = [
            "site": .string(entry.keyspace.whole.name),
            "observer": Self.party(String(logged.member, radix: 16)),
        ]
        event["entity"] = .array(entities(of: entry, detail))
        return .object(event)
    }

    private func purposes(_ detail: AuditDetail) -> [JSONValue] {
        let overrides: [JSONValue] = detail.overrides.map {
            ["coding": [Self.coding("urn:spine:policy-override", $0)]]
        }
        guard let reason = detail[.emergency] else { return overrides }
        var emergency = JSONObject([
            "coding": [Self.coding(Self.terminology + "v3-ActReason", "ETREAT")]
        ])
        if !isRestricted { emergency["text"] = .string(reason) }
        return [.object(emergency)] + overrides
    }

    private func agents(of entry: AuditEntry, _ detail: AuditDetail) -> [JSONValue] {
        var caller = JSONObject(["requestor": true])
        caller["role"] = detail.role.map { [["text": .string($0)]] }
        if !entry.actor.isEmpty { caller["who"] = Self.party(entry.actor) }
        caller["altId"] = detail[.fhirUser].map(JSONValue.string)
        caller["name"] = detail[.name].map(JSONValue.string)
        if patientGrant == nil, !entry.address.isEmpty {
            caller["network"] = ["address": .string(entry.address)]
        }
        var agents: [JSONValue] = [.object(caller)]
        for case (let type, let name?) in [
            ("organisation", detail.organisation), ("application", detail[.client]),
        ] {
            let coding = Self.coding("urn:spine:audit-agent", type)
            var who = Self.party(name).object ?? JSONObject()
            if type == "organisation" {
                who["display"] = directory.display(ofAudited: name).map(JSONValue.string)
            }
            agents.append([
                "type": ["coding": [coding]], "who": .object(who), "requestor": false,
            ])
        }
        return agents
    }

    private func entities(of entry: AuditEntry, _ detail: AuditDetail) -> [JSONValue] {
        var person = JSONObject([
            "what": ["reference": .string("Patient/\(patient)")],
            "type": Self.coding(Self.terminology + "audit-entity-type", "1"),
            "role": Self.coding(Self.terminology + "object-role", "1"),
        ])
        if detail.omission != nil {
            person["description"] = "The patients of this request could not all be worked out"
        }
        let base = entry.keyspace.whole.name
        var resources: [JSONValue] = []
        for range in entry.keys where !isRestricted {
            let name = String(decoding: range.lower, as: UTF8.self)
            let type = String(name.prefix { $0 != "/" })
            guard
                patientGrant?.scopes(giving: .read, on: type).contains(where: \.filters.isEmpty)
                    != false
            else { continue }
            let use = entry.use(of: range)
            var details: [JSONValue] = [["type": "action", "valueString": .string(use.action)]]
            if let version = use.version {
                details.append(["type": "version", "valueString": .string(version)])
            }
            if range.end != .single {
                resources.append([
                    "description": .string("A range of \(type) resources"),
                    "detail": .array(details),
                ])
            } else if base == mount, name == "Patient/\(patient)" {
                person["detail"] = .array(details)
            } else if ResourceKey(range.lower) != nil {
                let reference: String = base == mount ? name : "\(root)/\(base)/\(name)"
                resources.append([
                    "what": ["reference": .string(reference)], "detail": .array(details),
                ])
            }
        }
        return [.object(person)] + resources
    }

    private static func subtypes(of operation: String) -> [JSONValue] {
        guard !operation.isEmpty else { return [] }
        let own = coding("urn:spine:audit-operation", operation)
        let name: String = operation.hasPrefix("FHIR/") ? String(operation.dropFirst(5)) : ""
        guard let interaction = FHIRInteraction(rawValue: name), !name.hasPrefix("$"),
            ![.bundle, .smartConfiguration].contains(interaction)
        else { return [own] }
        return [coding("http://hl7.org/fhir/restful-interaction", name), own]
    }

    /// `E` stands for writes of several kinds, or of an unknown one.
    private static func action(of entry: AuditEntry) -> String {
        guard entry.kind == .write else { return "R" }
        switch entry.combinedUse.actions.subtracting([.attempt]) {
        case [.create]: return "C"
        case [.update]: return "U"
        case [.delete]: return "D"
        default:
            return ["FHIR/create": "C", "FHIR/update": "U", "FHIR/patch": "U", "FHIR/delete": "D"][
                entry.operation] ?? "E"
        }
    }

    /// A key-value read is recorded before it runs, and has none.
    private static func outcome(of entry: AuditEntry) -> String? {
        guard entry.kind != .denied else { return "4" }
        if let status = Int(entry.outcome) { return status < 400 ? "0" : status < 500 ? "4" : "8" }
        guard !entry.outcome.isEmpty else { return nil }
        return entry.outcome == "ok" || entry.outcome.hasPrefix("revision ") ? "0" : "4"
    }

    private static func coding(_ system: String, _ code: String) -> JSONValue {
        ["system": .string(system), "code": .string(code)]
    }

    private static func party(_ name: String) -> JSONValue {
        ["identifier": ["value": .string(name)]]
    }

    private static func list(_ values: [JSONValue]) -> JSONValue? {
        values.isEmpty ? .none : .some(.array(values))
    }
}
