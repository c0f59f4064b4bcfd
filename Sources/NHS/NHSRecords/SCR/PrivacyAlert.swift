import JSON

/// An AuditEvent that tells an organisation's privacy officer of an access to a summary.
package struct PrivacyAlert: Sendable {
    /// The description's table: the reasons that each type of alert permits.
    private static let reasons = ["1": ["1", "2", "3", "4", "6"], "2": ["1", "2", "3", "5"]]
    private static let otherAgents = [
        "https://fhir.nhs.uk/Id/ods-organization-code", "https://fhir.nhs.uk/Id/sds-user-id",
    ]

    package let resource: JSONValue
    package let nhsNumber: String

    package static var schema: Schema { shape.requestSchema }

    /// Checks a request. FHIR's own rules are checked when it is stored.
    package init(submitted: JSONValue) throws(ServiceError) {
        try Self.shape.check(submitted, at: "")
        let type = submitted["type"]?["code"]?.string ?? ""
        let reason = submitted.items("subtype").first?["code"]?.string ?? ""
        let permitted = Self.reasons[type] ?? []
        guard permitted.contains(reason) else {
            throw ServiceError(
                .invalidValue,
                "An alert of type \(type) cannot have the subtype \(reason). It takes \(permitted.joined(separator: ", "))"
            )
        }
        let agents = submitted.items("agent").compactMap { $0["who"]?["identifier"] }
        nhsNumber = try SummarySubject.number(among: agents, in: "field 'agent'")
        for system in Self.otherAgents
        where !agents.contains(where: { $0["system"]?.string == system }) {
            throw ServiceError(
                .missingValue, "Missing value - an agent with an identifier of \(system)")
        }
        try SummarySubject.requireOnly(nhsNumber, ids: [], in: submitted)
        resource = submitted
    }

    private static func coding(_ system: String, _ codes: [String]) -> Shape {
        .object(
            ["system": .code(["https://fhir.nhs.uk/CodeSystem/" + system]), "code": .code(codes)],
            required: ["system", "code"], isOpen: true)
    }

    /// An object whose member is a Reference by identifier.
    private static func holding(_ member: String, identifiedBy required: [String]) -> Shape {
        let identifier = Shape.object(
            ["system": .text(256), "value": .text(256)], required: required, isOpen: true)
        let reference = Shape.object(
            ["identifier": identifier], required: ["identifier"], isOpen: true)
        return .object([(member, reference)], required: [member], isOpen: true)
    }

    private static let shape = Shape.object(
        [
            "resourceType": .code(["AuditEvent"]), "recorded": .dateTime,
            "extension": .list(.any, 1...100),
            "type": coding("SCR-AlertType", ["1", "2"]),
            "subtype": .list(coding("SCR-AlertReason", ["1", "2", "3", "4", "5", "6"]), 1...1),
            "agent": .list(holding("who", identifiedBy: ["system", "value"]), 3...3),
            "source": holding("observer", identifiedBy: ["system", "value"]),
            "entity": .list(holding("what", identifiedBy: ["value"]), 1...100),
        ],
        required: [
            "resourceType", "extension", "type", "subtype", "recorded", "agent", "source", "entity",
        ],
        isOpen: true)
}
