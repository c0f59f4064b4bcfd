import JSON

/// A subscription to `PatientEvent`s: the Multicast Notification Service's subset of a FHIR Subscription.
package struct EventSubscription: Sendable {
    /// A fault of one field of a request.
    package struct Invalid: Error, Equatable, Sendable {
        package let field: String
        package let message: String
    }

    package static let criteriaPrefix = "eventType="

    private static let reasonMax = 1_000
    private static let fields: [(name: String, shape: Shape, isRequired: Bool)] = [
        ("resourceType", .code(["Subscription"]), true),
        ("id", .text(64), false),
        ("status", .code(["requested"]), true),
        ("end", .text(64), false),
        ("reason", .text(reasonMax), true),
        ("criteria", .text(1_000), true),
        // A read returns it. It is ignored.
        ("error", .any, false),
        (
            "channel",
            .object(
                [
                    "type": .code(["rest-hook"]), "endpoint": .any, "payload": .any, "header": .any,
                ], required: ["type", "endpoint", "payload"]), true
        ),
    ]
    /// FHIR has no empty strings, and requires a reason.
    private static let absent: JSONValue = [
        "extension": [
            [
                "url": "http://hl7.org/fhir/StructureDefinition/data-absent-reason",
                "valueCode": "unknown",
            ]
        ]
    ]

    /// As FHIR stores it.
    package let resource: JSONValue
    private let events: Set<PatientEvent>

    /// Checks all but the channel's values and `end`, which the FHIR layer checks for every Subscription.
    ///
    /// - Parameter id: of the subscription that it replaces; nil for a new one.
    package init(submitted body: JSONValue, id: String?) throws(Invalid) {
        guard let object = body.object else {
            throw Invalid(field: "body", message: "The body must be a Subscription")
        }
        if let other = object.members.first(where: { member in
            !Self.fields.contains { $0.name == member.name }
        }) {
            throw Invalid(
                field: "body", message: "The field \(quoted(other.name)) is not supported")
        }
        for (name, shape, isRequired) in Self.fields {
            guard let value = object[name] else {
                if isRequired { throw Invalid(field: name, message: "Missing value - '\(name)'") }
                continue
            }
            if name == "reason", value == "" { continue }
            do { try shape.check(value, at: name) } catch {
                throw Invalid(field: name, message: error.diagnostics)
            }
        }
        if let given = object["id"]?.string, given != id {
            throw Invalid(field: "id", message: "The id must be left out, or be that in the path")
        }
        events = try Self.events(in: object["criteria"]?.string ?? "")
        let kept = body.with("error", nil)
        resource =
            object["reason"] == "" ? kept.with("reason", nil).with("_reason", Self.absent) : kept
    }

    /// Parses `eventType=TYPE`, or several types with commas between them.
    package static func events(in criteria: String) throws(Invalid) -> Set<PatientEvent> {
        let names = criteria.dropFirst(criteriaPrefix.count)
            .split(separator: ",", omittingEmptySubsequences: false)
        let events = names.compactMap { PatientEvent(rawValue: String($0)) }
        guard criteria.hasPrefix(criteriaPrefix), events.count == names.count else {
            let known = PatientEvent.allCases.map(\.rawValue).joined(separator: ", ")
            throw Invalid(
                field: "criteria",
                message:
                    "The criteria \(quoted(criteria)) must be \(criteriaPrefix) and one or more of \(known), "
                    + "with commas between them. Filters are not supported")
        }
        return Set(events)
    }

    /// Whether a stored subscription sends one of the same events to the same endpoint.
    package func overlaps(_ stored: JSONObject) -> Bool {
        let names = (stored["criteria"]?.string ?? "").dropFirst(Self.criteriaPrefix.count)
        return stored["channel"]?["endpoint"] == resource["channel"]?["endpoint"]
            && names.split(separator: ",").contains { name in
                events.contains { $0.rawValue == name }
            }
    }

    /// A stored subscription as its subscriber reads it.
    ///
    /// - Parameter isDelivered: false if the server is not following changes for it, whatever its status says.
    package static func shown(_ stored: JSONObject, isDelivered: Bool) -> JSONValue {
        var shown = JSONObject()
        for field in fields { shown[field.name] = stored[field.name] }
        shown["reason"] = stored["reason"] ?? ""
        if !isDelivered { shown["status"] = "off" }
        return .object(shown)
    }
}
