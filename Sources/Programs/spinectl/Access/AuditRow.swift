import AccessModel
import AuditTrail
import Primitives
import RecordModel

/// One entry in the output of `audit search`: as JSON, as CSV and in a table.
struct AuditRow: Encodable {
    struct Resource: Encodable {
        var key, action: String
        var version: String?

        var text: String { "\(key) (\(action)\(version.map { " version \($0)" } ?? ""))" }
    }

    private enum CodingKeys: CodingKey {
        case time, kind, actor, address, requestId, operation, keyspace, outcome, detail, member
        case keys, patients, count, block
        case person, role, organisation, application, action, emergencyReason, note, records,
            overrides, organisationName
    }

    var time: UTCTime
    var kind, actor, address, requestId, operation, keyspace, outcome, detail, member: String
    var keys, patients: [String]
    var count, block: UInt64
    // Only entries about FHIR resources have the following.
    var person, role, organisation, application, action, emergencyReason, note: String?
    /// From the directory of organisations.
    var organisationName: String?
    var records: [Resource]?
    var overrides: [String]?
    private var displayedDetail: String?

    /// - Parameter reader: the row then has nothing of other patients.
    init(_ whole: AuditEntry, in checkpoint: AuditCheckpoint, for reader: AuditSubject?) {
        let entry = reader?.redacting(whole) ?? whole
        (time, kind, actor, address) = (entry.time, entry.kind.name, entry.actor, entry.address)
        (requestId, operation, keyspace) = (entry.requestID, entry.operation, entry.keyspace.name)
        (outcome, detail, member) = (entry.outcome, entry.detail, hexadecimal(checkpoint.member))
        (keys, patients, count, block) = (
            entry.keys.map(\.displayed), entry.patients, entry.count, checkpoint.sequence
        )
        guard entry.isAboutResources else { return }
        let parsed = AuditDetail(of: entry)
        (person, role, organisation) = (parsed.person, parsed.role, parsed.organisation)
        (application, emergencyReason) = (parsed[.client], parsed[.emergency])
        overrides = parsed.overrides.isEmpty ? nil : parsed.overrides
        action = entry.combinedUse.action
        records = entry.keys.map {
            let use = entry.use(of: $0)
            return Resource(key: $0.displayed, action: use.action, version: use.version)
        }
        if parsed.omission != nil {
            note = "the patients of this request could not all be worked out"
        } else if whole.isKeyValueAccess {
            note = "a key-value request, which records no patients"
        }
        if parsed.text == entry.detail { displayedDetail = parsed.displayed }
    }

    static let fieldNames: [String] = [
        "time", "kind", "actor", "address", "operation", "keyspace", "outcome", "patients",
        "keys", "detail", "count", "request_id", "person", "role", "organisation", "application",
        "action", "records", "overrides", "emergency_reason", "note", "organisation_name",
    ]

    var fields: [String] {
        let all: [String?] = [
            "\(time)", kind, actor, address, operation, keyspace, outcome,
            patients.joined(separator: " "), keys.joined(separator: " "), detail, "\(count)",
            requestId,
            person, role, organisation, application, action,
            records?.map(\.text).joined(separator: ", "),
            overrides?.joined(separator: " "), emergencyReason, note, organisationName,
        ]
        return all.map { $0 ?? "" }
    }

    var cells: [String] {
        var what = Array((records?.map(\.text) ?? keys).prefix(3))
        if keys.count > 3 { what.append("and \(keys.count - 3) more") }
        if !detail.isEmpty { what.append(displayedDetail ?? detail) }
        if let organisationName { what.append("(\(organisationName))") }
        if count > 1 { what.append("(\(count) times)") }
        let about: String =
            patients.prefix(3).joined(separator: ",")
            + (patients.count > 3 ? ",+\(patients.count - 3)" : "")
        return [
            "\(time)", kind, actor, address, operation, keyspace, outcome, about,
            what.joined(separator: " "),
        ]
        .map { $0.isEmpty ? "-" : escaped($0) }
    }
}
